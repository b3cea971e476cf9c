//! A plugin that was accepted once stays accepted, whatever the rules for new uploads are now.

use super::plugins::{PICK_FIRST, TempLibrary, Text, question};
use rejoin_core::limits::DESCRIPTION_SAMPLES_MAX;
use rejoin_core::reconcile::answer::Answer;
use rejoin_sandbox::library::Origin;
use std::path::Path;

/// Beyond today's limit of locals, which an operator of the first release could raise.
fn intricate() -> Vec<u8> {
    let function = format!("(func (local {}))", "i32 ".repeat(3_000));
    Text::resolver(PICK_FIRST).with("more", &function).core()
}

/// Deletes every file but the uploaded bytes.
fn delete_native_code(folder: &Path, upload: &[u8]) -> usize {
    let mut deleted = 0;
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            deleted += delete_native_code(&path, upload);
        } else if std::fs::read(&path).unwrap() != upload {
            std::fs::remove_file(path).unwrap();
            deleted += 1;
        }
    }
    deleted
}

#[tokio::test]
async fn samples_beyond_the_limit_are_ignored() {
    let temp = TempLibrary::open();
    // Zeroed memory reads as empty samples.
    let describe = "(i32.store (i32.const 148) (i32.const 2048))
        (i32.store (i32.const 152) (i32.const 40)) (i32.const 128)";
    let text = Text::resolver(PICK_FIRST).with("describe", describe);
    let digest = temp.admit(text.component()).await;
    let temp = temp.reopen();
    let description = temp.library.admitted(digest).unwrap().description;
    assert_eq!(description.samples.len(), DESCRIPTION_SAMPLES_MAX);
    assert_eq!(description.samples_ignored, 40 - DESCRIPTION_SAMPLES_MAX);
}

#[tokio::test]
async fn stored_plugin_is_compiled_again_beyond_the_limits_for_uploads() {
    let temp = TempLibrary::open();
    let bytes = intricate();
    let refused = temp.library.admit(bytes.clone().into()).await;
    assert_eq!(refused.unwrap_err().code(), "P010");
    let stored = temp
        .library
        .admit_from(bytes.clone().into(), Origin::Stored);
    let digest = stored.await.unwrap().digest;
    assert!(delete_native_code(temp.folder.path(), &bytes) > 0);
    let temp = temp.reopen();
    temp.library.prepare(digest).await.unwrap();
    let report = temp.library.answer(&question(digest, &["apple", "pear"]));
    assert!(
        matches!(report.answer, Answer::Resolved { .. }),
        "{report:?}"
    );
    temp.library.component(digest).unwrap();
}
