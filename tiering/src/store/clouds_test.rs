//! What differs in Azure and Google Cloud Storage, and no emulator shows. Every store here is a mock on this machine.

use super::mock_test::MockS3;
use super::*;
use crate::LakeError;

const CONTAINER: &str = "abfss://lakes@shop.dfs.core.windows.net/lake";
const KEY: &str = "c2VjcmV0";
const SAS: &str = "sv=2024-11-04&sig=hush%2Bhush%3D";

fn open(url: &str, configs: &CloudConfigs, variables: &[(&str, &str)]) -> Result<Store, StoreError> {
    let env =
        CloudEnvironment::of(variables.iter().map(|(name, value)| (name.to_string(), value.to_string())));
    Store::open_bucket_in(&bucket_of(url).unwrap().unwrap(), configs, &env)
}

/// A store at `mock`, which is also the managed identity's service, so that no test asks the machine's.
fn in_azure(mock: &MockS3, config: AzureConfig, variables: &[(&str, &str)]) -> Result<Store, StoreError> {
    let identity = format!("{}/identity", mock.url());
    let azure = AzureConfig { endpoint: Some(mock.url()), ..config };
    let variables = [variables, &[("IDENTITY_ENDPOINT", &identity)]].concat();
    open(CONTAINER, &CloudConfigs { azure, ..CloudConfigs::default() }, &variables)
}

fn with_key() -> AzureConfig {
    AzureConfig { account_key: Some(KEY.into()), ..AzureConfig::default() }
}

fn methods(mock: &MockS3) -> Vec<String> {
    mock.seen().into_iter().map(|request| request.method).collect()
}

#[tokio::test]
async fn azure_says_that_a_name_is_taken_with_the_status_of_a_conflict() {
    let mock = MockS3::start();
    let store = in_azure(&mock, with_key(), &[]).unwrap();
    mock.fail_next("PUT", 409, "BlobAlreadyExists", 1);

    let put = store.put("a", vec!["new".into()]).await;

    assert!(matches!(put, Err(PutError::NotStored(_))), "{put:?}");
    assert_eq!(methods(&mock), ["PUT"]);
}

#[tokio::test]
async fn a_move_in_azure_asks_for_no_copy_and_keeps_its_source_until_the_put_is_done() {
    let mock = MockS3::start();
    let store = in_azure(&mock, with_key(), &[]).unwrap();
    let evidence = RemovalEvidence::attest(&store);
    mock.put("/lakes/lake/a", b"rows");

    mock.fail_next("PUT", 400, "InvalidInput", 1);
    assert!(store.rename(&evidence, "a", "b").await.is_err());
    assert_eq!(methods(&mock), ["GET", "PUT"]);
    assert!(mock.seen().iter().all(|request| !request.headers.contains_key("x-ms-copy-source")));

    assert!(store.rename(&evidence, "missing", "b").await.is_err());
}

#[tokio::test]
async fn a_large_object_is_left_out_of_moves_that_run_at_once() {
    let mock = MockS3::start();
    let store = in_azure(&mock, with_key(), &[]).unwrap();
    mock.put("/lakes/lake/a", &vec![0; (8 << 20) + 1]);

    let is_moved = store.rename_if_small(&RemovalEvidence::attest(&store), "a", "b").await.unwrap();

    assert!(!is_moved);
    assert_eq!(methods(&mock), ["GET"]);
}

#[tokio::test]
async fn a_key_of_the_environment_signs_only_for_its_own_account() {
    let own = format!("DefaultEndpointsProtocol=https;AccountName=shop;AccountKey={KEY};");
    let other = own.replace("shop", "bank");
    let other_sas = format!("BlobEndpoint=https://bank.blob.core.windows.net/;SharedAccessSignature={SAS}");

    for (variables, is_used) in [
        (&[("AZURE_STORAGE_CONNECTION_STRING", own.as_str())][..], true),
        (&[("AZURE_STORAGE_KEY", KEY)], true),
        (&[("AZURE_STORAGE_ACCOUNT_KEY", KEY), ("AZURE_STORAGE_ACCOUNT_NAME", "shop")], true),
        (&[("AZURE_STORAGE_CONNECTION_STRING", &other)], false),
        (&[("AZURE_STORAGE_CONNECTION_STRING", &other_sas)], false),
        (&[("AZURE_STORAGE_SAS_TOKEN", SAS), ("AZURE_STORAGE_ACCOUNT", "bank")], false),
    ] {
        let mock = MockS3::start();
        let found = in_azure(&mock, AzureConfig::default(), variables).unwrap().get("a", 1).await;

        let first = mock.seen().remove(0);
        assert_eq!(first.path, if is_used { "/lakes/lake/a" } else { "/identity" }, "{variables:?}");
        // An identity's service that answers 404 must not make objects seem missing.
        assert_eq!(found.is_ok(), is_used, "{variables:?}");
    }
}

#[tokio::test]
async fn a_key_that_names_no_account_is_the_lakes_alone() {
    let mock = MockS3::start();
    let of_import = AzureConfig { is_beside_lake: true, ..AzureConfig::default() };
    let store = in_azure(&mock, of_import, &[("AZURE_STORAGE_SAS_TOKEN", SAS)]).unwrap();

    assert!(store.get("a", 1).await.is_err());
    assert!(mock.seen().iter().all(|request| request.path == "/identity"));
}

#[tokio::test]
async fn tokens_of_the_machine_do_not_go_through_a_proxy() {
    let mock = MockS3::start();
    let proxy = MockS3::start();
    let store = in_azure(&mock, AzureConfig::default(), &[("AZURE_PROXY_URL", &proxy.url())]).unwrap();

    assert!(store.get("a", 1).await.is_err());
    assert!(proxy.seen().is_empty() && !mock.seen().is_empty());
}

#[tokio::test]
async fn denials_in_azure_are_told_apart_and_show_no_token() {
    let mock = MockS3::start();
    let store =
        in_azure(&mock, AzureConfig { sas_token: Some(SAS.into()), ..AzureConfig::default() }, &[]).unwrap();

    for (status, code, is_of_object) in [(403, "AuthenticationFailed", false), (409, "BlobArchived", true)] {
        mock.fail_next("GET", status, code, 1);
        let error = LakeError::from(store.get("a", 1).await.unwrap_err());
        assert!(error.is_denied() && error.is_object_forbidden() == is_of_object, "{error}");
    }

    mock.fail_next("POST", 403, "AuthorizationPermissionMismatch", 1);
    let why = store.delete(&RemovalEvidence::attest(&store), "a").await.unwrap_err().to_string();
    assert!(why.contains("rcwdl") && !why.contains("hush"), "{why}");
    assert!(store.denies_deletes());
}

#[test]
fn keys_in_the_wrong_place_are_refused_without_being_shown() {
    let mock = MockS3::start();
    let folder = tempfile::tempdir().unwrap();
    let federated = folder.path().join("federated.json");
    std::fs::write(&federated, r#"{"type": "external_account"}"#).unwrap();

    let in_base64 = "hush".repeat(700);
    let azure = |name, value| in_azure(&mock, AzureConfig::default(), &[(name, value)]);
    let google = |name, value| open("gs://lakes", &CloudConfigs::default(), &[(name, value)]);
    for (opened, says) in [
        (azure("AZURE_STORAGE_KEY", "AccountName=shop;AccountKey=hush"), "only the key"),
        (azure("AZURE_STORAGE_SAS_TOKEN", "https://shop.blob.core.windows.net/?sig=hush"), "without the URL"),
        (google("GOOGLE_APPLICATION_CREDENTIALS", r#"{"private_key": "hush"}"#), "file's path"),
        (google("GOOGLE_APPLICATION_CREDENTIALS", &in_base64), "file's path"),
        (google("GOOGLE_SERVICE_ACCOUNT_KEY", r#""hush""#), "not a service account's JSON"),
        (google("GOOGLE_APPLICATION_CREDENTIALS", federated.to_str().unwrap()), "federation"),
        (google("GOOGLE_APPLICATION_CREDENTIALS", "/nowhere/key.json"), "/nowhere/key.json"),
    ] {
        let why = opened.err().unwrap().to_string();
        assert!(why.contains(says) && !why.contains("hush"), "{why}");
    }
}
