//! Checks a data file, and describes it by its own footer.
//!
//! An *ordered* file is sorted by Kafka partition and offset, and its name has its offsets unless several partitions *share* it.
//! An *arranged* file follows the user's partitions and sort order.

use crate::LakeError::{self, Damaged};
use crate::arrange::RewriteContext;
use crate::arrange::input::{self, DataFileFooter};
use crate::cold::seal;
use crate::columns::VALUE_REST;
use crate::iceberg::manifest::DataFile;
use crate::iceberg::stats;
use crate::layout::{ArrangedFileName, OrderedFileName};
use crate::schema;
use crate::store::ListedObject;
use crate::write::parquet::{DROPPED, TOPIC_ID};
use crate::write::shared::PartitionSpan;

/// A data file that is sound.
#[derive(Clone, Debug)]
pub struct InspectedFile {
    /// Its manifest entry, without the partition values and the sort order of an arranged file.
    pub entry: DataFile,
    pub spans: Vec<PartitionSpan>,
    /// The id of the topic that it was written for.
    pub topic: Option<String>,
    /// `lake.bad.records=drop` has left records of its ranges out.
    pub has_dropped: bool,
    /// Its rows have their records' values, which those of `lake.format=typed` do not.
    pub has_values: bool,
}

/// Reads a whole ordered or arranged file. Fails with `Damaged` unless it is sound.
pub async fn inspect(work: RewriteContext<'_>, object: &ListedObject) -> Result<InspectedFile, LakeError> {
    let uri = work.store.uri(&object.path);
    let name = OrderedFileName::parse(&uri);
    let day = name.map(|name| name.day).or_else(|| Some(ArrangedFileName::parse(&uri)?.day));
    let day = day.ok_or_else(|| Damaged(format!("{uri} is no data file").into()))?;

    let unread = DataFile { path: uri.clone(), bytes: object.bytes as i64, ..DataFile::default() };
    let footer = DataFileFooter::read(work.store, &unread).await?;
    let entry = stats::data_file(uri, day.0, unread.bytes, &footer.metadata);
    let spans = footer.ranges(&entry)?;

    // Readers find a file by its name.
    if let Some(name) = name.filter(|name| !name.is_shared())
        && spans
            .iter()
            .any(|span| (span.partition, span.base, span.end) != (name.partition, name.base, name.end))
    {
        return Err(input::damaged(&entry, "its footer has other offsets than its name"));
    }
    if spans.iter().any(|span| span.partition < 0 || span.base < 0 || span.end < span.base) {
        return Err(input::damaged(&entry, "its footer has impossible offsets"));
    }

    if footer.pair(seal::KEY).is_some() {
        // Opening checks every byte against the checksums.
        input::open(work.store, work.spill, &entry, work.stop).await?;
    } else {
        // Without checksums, only decoding shows damage.
        let columns = schema::with_typed_columns(&Default::default());
        let read = input::read_all(work, std::slice::from_ref(&entry), &columns, &mut |_, _| Ok(())).await;
        read.map_err(|failure| failure.why)?;
    }

    let topic = footer.pair(TOPIC_ID).map(str::to_string);
    // Only a file without the records' values has the column `value_rest`: no field of a record gets this name.
    let columns = footer.metadata.file_metadata().schema().get_fields();
    let has_values = columns.iter().all(|column| column.name() != VALUE_REST);

    Ok(InspectedFile { entry, spans, topic, has_values, has_dropped: footer.pair(DROPPED).is_some() })
}
