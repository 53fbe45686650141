//! The requests that the client sends, each with its highest version, and their frames.

use crate::ClientError;
use bytes::{Bytes, BytesMut};
use protocol::api::{self, Api};
use protocol::message::header::{RequestHeader, ResponseHeader};
use protocol::primitive::{Reader, Writer};
use protocol::{Message, message};

pub(crate) trait Call: Message + Sync {
    type Response: Message;
    const KEY: i16;
    const VERSION: i16;
}

macro_rules! calls {
    ($($key:literal $version:literal $module:ident $request:ident $response:ident;)*) => {
        $(impl Call for message::$module::$request {
            type Response = message::$module::$response;
            const KEY: i16 = $key;
            const VERSION: i16 = $version;
        })*
    };
}

calls! {
    0 9 k00_produce ProduceRequest ProduceResponse;
    1 12 k01_fetch FetchRequest FetchResponse;
    2 7 k02_list_offsets ListOffsetsRequest ListOffsetsResponse;
    3 12 k03_metadata MetadataRequest MetadataResponse;
    8 9 k08_offset_commit OffsetCommitRequest OffsetCommitResponse;
    9 7 k09_offset_fetch OffsetFetchRequest OffsetFetchResponse;
    10 3 k10_find_coordinator FindCoordinatorRequest FindCoordinatorResponse;
    15 5 k15_describe_groups DescribeGroupsRequest DescribeGroupsResponse;
    16 5 k16_list_groups ListGroupsRequest ListGroupsResponse;
    17 1 k17_sasl_handshake SaslHandshakeRequest SaslHandshakeResponse;
    18 0 k18_api_versions ApiVersionsRequest ApiVersionsResponse;
    19 7 k19_create_topics CreateTopicsRequest CreateTopicsResponse;
    20 6 k20_delete_topics DeleteTopicsRequest DeleteTopicsResponse;
    21 2 k21_delete_records DeleteRecordsRequest DeleteRecordsResponse;
    22 4 k22_init_producer_id InitProducerIdRequest InitProducerIdResponse;
    24 3 k24_add_partitions_to_txn AddPartitionsToTxnRequest AddPartitionsToTxnResponse;
    26 3 k26_end_txn EndTxnRequest EndTxnResponse;
    29 3 k29_describe_acls DescribeAclsRequest DescribeAclsResponse;
    32 4 k32_describe_configs DescribeConfigsRequest DescribeConfigsResponse;
    36 1 k36_sasl_authenticate SaslAuthenticateRequest SaslAuthenticateResponse;
    37 3 k37_create_partitions CreatePartitionsRequest CreatePartitionsResponse;
    42 2 k42_delete_groups DeleteGroupsRequest DeleteGroupsResponse;
    44 1 k44_incremental_alter_configs IncrementalAlterConfigsRequest IncrementalAlterConfigsResponse;
    45 0 k45_alter_partition_reassignments AlterPartitionReassignmentsRequest AlterPartitionReassignmentsResponse;
    46 0 k46_list_partition_reassignments ListPartitionReassignmentsRequest ListPartitionReassignmentsResponse;
    48 1 k48_describe_client_quotas DescribeClientQuotasRequest DescribeClientQuotasResponse;
    49 1 k49_alter_client_quotas AlterClientQuotasRequest AlterClientQuotasResponse;
    68 1 k68_consumer_group_heartbeat ConsumerGroupHeartbeatRequest ConsumerGroupHeartbeatResponse;
    69 0 k69_consumer_group_describe ConsumerGroupDescribeRequest ConsumerGroupDescribeResponse;
    77 1 k77_share_group_describe ShareGroupDescribeRequest ShareGroupDescribeResponse;
    89 0 k89_streams_group_describe StreamsGroupDescribeRequest StreamsGroupDescribeResponse;
    90 0 k90_describe_share_group_offsets DescribeShareGroupOffsetsRequest DescribeShareGroupOffsetsResponse;
    91 0 k91_alter_share_group_offsets AlterShareGroupOffsetsRequest AlterShareGroupOffsetsResponse;
}

/// The timeout in a request, below that of every transport.
pub(crate) const TIMEOUT_MS: i32 = 15_000;

fn api<C: Call>() -> Result<Api, ClientError> {
    api::served(C::KEY).ok_or_else(|| ClientError::refused(format!("there is no API {}", C::KEY)))
}

/// A request without its length. A connection carries one request at a time, so all have the correlation id 0.
pub(crate) fn frame<C: Call>(request: &C, version: i16, client_id: &str) -> Result<Bytes, ClientError> {
    let mut frame = BytesMut::new();
    // Where the writer would leave room for records that are sent from files. These requests have none.
    let mut gaps = Vec::new();
    let mut writer = Writer::new(&mut frame, &mut gaps);

    let header = RequestHeader {
        request_api_key: C::KEY,
        request_api_version: version,
        correlation_id: 0,
        client_id: Some(client_id.into()),
    };
    header.encode(&mut writer, api::<C>()?.request_header_version(version));
    request.encode(&mut writer, version);
    Ok(frame.freeze())
}

pub(crate) fn response<C: Call>(frame: &Bytes, version: i16) -> Result<C::Response, ClientError> {
    let mut reader = Reader::new(frame);
    ResponseHeader::decode(&mut reader, api::<C>()?.response_header_version(version))
        .and_then(|_| C::Response::decode(&mut reader, version))
        .map_err(ClientError::unreadable)
}
