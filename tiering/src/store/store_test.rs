//! The store over a folder and over an object store in memory.

use super::*;

#[test]
fn a_folder_or_a_file_url() {
    assert_eq!(folder_of("/data/lake").unwrap(), PathBuf::from("/data/lake"));
    assert_eq!(folder_of("lake").unwrap(), PathBuf::from("lake"));
    assert_eq!(folder_of("file:///data/my%20lake").unwrap(), PathBuf::from("/data/my lake"));
    assert_eq!(folder_of("file://localhost/d").unwrap(), PathBuf::from("/d"));
    for (url, says) in [
        ("ftp://bucket/x", "file:// URL"),
        ("file://data", "absolute path"),
        ("file:///a%2", "escape"),
        ("", "empty"),
    ] {
        let message = folder_of(url).unwrap_err().to_string();
        assert!(message.contains("lake.url") && message.contains(says), "{message}");
    }
}

#[tokio::test]
async fn a_failed_sync_keeps_its_cause() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(dir.path()).unwrap();

    let error = crate::LakeError::from(store.make_durable(&["missing"]).await.unwrap_err());
    assert_eq!(error.find_cause::<io::Error>().unwrap().kind(), io::ErrorKind::NotFound);
}

#[tokio::test]
async fn objects_come_and_go() {
    let dir = tempfile::tempdir().unwrap();
    let store = Arc::new(Store::open(&dir.path().join("new/lake")).unwrap());
    let name = "ns/t/data/dt=2026-01-01/kp=00000/a.parquet";
    let parts = || vec![Bytes::from_static(b"hello "), Bytes::from_static(b"lake")];
    store.put(name, parts()).await.unwrap();
    assert_eq!(std::fs::read(dir.path().join("new/lake").join(name)).unwrap(), b"hello lake");
    assert!(store.put(name, parts()).await.is_err(), "never overwritten");
    assert_eq!(std::fs::read(dir.path().join("new/lake").join(name)).unwrap(), b"hello lake");

    let listing = store.list("ns/t/data").await.unwrap();
    assert_eq!((listing.folders, listing.objects), (vec!["ns/t/data/dt=2026-01-01".to_string()], vec![]));

    let folder = "ns/t/data/dt=2026-01-01/kp=00000";
    std::fs::write(dir.path().join("new/lake").join(folder).join("b.parquet#1"), b"x").unwrap();
    std::fs::write(dir.path().join("new/lake").join(folder).join("notes.txt"), b"x").unwrap();
    assert_eq!(store.list(folder).await.unwrap().objects.len(), 2);
    assert_eq!(store.sweep_staging(folder, Default::default).await.unwrap(), 1);
    assert!(dir.path().join("new/lake").join(folder).join("notes.txt").exists());

    let uri = store.uri(name);
    assert!(
        uri.starts_with("file:///") && uri.ends_with("/new/lake/ns/t/data/dt=2026-01-01/kp=00000/a.parquet")
    );
    assert_eq!(store.path_of(&uri).as_deref(), Some(name));
    assert_eq!(store.path_of("file:///elsewhere/a.parquet"), None);

    store.put_over("ns/t/hint", Bytes::from_static(b"1")).await.unwrap();
    store.put_over("ns/t/hint", Bytes::from_static(b"2")).await.unwrap();
    assert_eq!(store.get("ns/t/hint", 10).await.unwrap().unwrap(), "2");

    store.delete(&crate::store::RemovalEvidence::attest(&store), name).await.unwrap();
    store.delete(&crate::store::RemovalEvidence::attest(&store), name).await.unwrap();
    assert!(!dir.path().join("new/lake").join(name).exists());
    assert_eq!(store.list("ns/none").await.unwrap(), FolderListing::default());
}

#[tokio::test]
async fn a_place_that_cannot_be_written_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let store = Arc::new(Store::open(dir.path()).unwrap());
    std::fs::write(dir.path().join("ns"), b"a file where a folder must be").unwrap();
    assert!(store.put("ns/t/x.parquet", vec![Bytes::from_static(b"x")]).await.is_err());
    assert!(Store::open(&dir.path().join("ns/lake")).is_err());
}
