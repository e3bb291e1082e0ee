//! The Sieve filtering language (RFC 5228): compiler and interpreter, without I/O.
