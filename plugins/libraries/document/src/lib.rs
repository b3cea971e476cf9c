//! What the document types share.
