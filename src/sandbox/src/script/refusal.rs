//! The error for a script that cannot be packed.

use crate::upload_error::UploadError;
use rejoin_core::reconcile::answer::shown;

/// The message may hold the script's own words, so it is cut to length.
pub(super) fn refused(message: String) -> UploadError {
    UploadError::Script {
        message: shown(&message),
    }
}
