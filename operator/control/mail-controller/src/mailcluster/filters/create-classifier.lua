-- Creates the classifier's SQLite files. Workers that start at the same time can fail to, and then never learn.
rspamd_config:load_ucl(rspamd_paths.CONFDIR .. "/rspamd.conf")
rspamd_config:parse_rcl({ "logging", "worker" })
rspamd_config:init_subsystem("stat")
