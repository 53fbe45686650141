//! Lets a root copy the manifests of the root before it, so that it need not parse and write an entry for each file of the table.
//!
//! A *root* is a snapshot that adds all files which the table had when its history was cut. The *twin* of a large manifest
//! has the same live files as added entries without a snapshot id. They inherit that from the manifest list, so its bytes do
//! for any root. The header of a root's list says of which manifest each twin is.
//!
//! Invariant: no two roots list a twin under the same path. PyIceberg caches by its path which snapshot has added a manifest,
//! and would skip the twin's rows in the second root.
//!
//! Pure; called by the committer, which stores the twins before it builds the root.

use super::commit::{CommitInput, MetadataObject, sync_marker};
use super::manifest::{self, EntryStatus, ManifestEntry, ManifestFile};
use super::metadata::TableMetadata;
use crate::layout;
use std::collections::BTreeMap;

/// Key in the header of a root's list: `original=twin` for each twin, by their file names, with commas.
const TWINS: &str = "lipno.twins";
/// Twins are numbered from here on, apart from the other manifests of their commit.
const FIRST_NUMBER: usize = 1_000_000;

#[derive(Clone, Debug, PartialEq)]
pub struct Twin {
    /// The URI of the manifest whose files it adds.
    pub original: String,
    pub manifest: ManifestFile,
}

fn file_name(uri: &str) -> &str {
    uri.rsplit('/').next().unwrap_or(uri)
}

impl Twin {
    /// Makes the twin with this number of a commit, from the entries of `original`.
    pub fn new(
        original: &ManifestFile,
        mut entries: Vec<ManifestEntry>,
        table: &TableMetadata,
        commit: &CommitInput,
        number: usize,
    ) -> Result<(Twin, MetadataObject), serde_json::Error> {
        entries.retain(|entry| entry.status != EntryStatus::Deleted);
        for entry in &mut entries {
            entry.status = EntryStatus::Added;
            entry.snapshot_id = None;
            entry.sequence_number = None;
            entry.file_sequence_number = None;
        }

        let bytes =
            manifest::write(&entries, table.schema_for_manifests()?, sync_marker(&commit.uuid, number));
        let path = layout::manifest(&commit.location, FIRST_NUMBER + number, &commit.uuid);
        // The root that lists it gives it a snapshot id and a sequence number.
        let manifest = ManifestFile::from_entries(commit.uri(&path), bytes.len(), &entries, 0, 0);
        Ok((Twin { original: original.path.clone(), manifest }, MetadataObject { path, bytes: bytes.into() }))
    }

    /// Makes this twin of an earlier root the one with this number of a commit. Returns the path at which its bytes are to be.
    pub fn rename(&mut self, commit: &CommitInput, number: usize) -> String {
        let path = layout::manifest(&commit.location, FIRST_NUMBER + number, &commit.uuid);
        self.manifest.path = commit.uri(&path);
        path
    }

    /// The twin of `original` in the list of an earlier root, if that has one.
    pub fn find(
        original: &ManifestFile,
        header: &BTreeMap<String, String>,
        list: &[ManifestFile],
    ) -> Option<Twin> {
        let mut pairs = header.get(TWINS)?.split(',').filter_map(|pair| pair.split_once('='));
        let (_, name) = pairs.find(|(of, _)| *of == file_name(&original.path))?;
        let manifest = list.iter().find(|manifest| file_name(&manifest.path) == name)?;

        let has_same_files = manifest.live_files() == original.live_files()
            && manifest.added_rows == original.added_rows + original.existing_rows;
        has_same_files.then(|| Twin { original: original.path.clone(), manifest: manifest.clone() })
    }
}

/// The key and the value that name these twins in the header of a root's list; `None` if there are none.
pub(super) fn header_pair(twins: &[Twin]) -> Option<(String, String)> {
    let pair = |twin: &Twin| format!("{}={}", file_name(&twin.original), file_name(&twin.manifest.path));
    let pairs = Vec::from_iter(twins.iter().map(pair));
    (!pairs.is_empty()).then(|| (TWINS.into(), pairs.join(",")))
}
