//! Identifies the user of an HTTP request.
