//! The text of messages as people read it: decoded headers and bodies, previews, subjects and stable ids.
