//! Makes HTML mail safe to show in a browser.
