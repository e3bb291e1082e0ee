//! Serves the files of the webmail application.
