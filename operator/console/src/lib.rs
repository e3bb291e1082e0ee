//! The web console: the pages of staff, and the public pages of a support desk.
