//! However a response is cut into reads, it is decoded as it was sent.

use super::*;
use crate::fetcher::{PROMPT_VERSION, VERSION};
use protocol::Message;
use protocol::message::header::ResponseHeader;
use protocol::message::k01_fetch::response::{
    AbortedTransaction, EpochEndOffset, FetchableTopicResponse, PartitionData,
};
use protocol::primitive::{Reader, Writer};

const LARGE: usize = *HELD_BYTES.start();

/// Partition 7 gets no buffer.
fn answer() -> FetchResponse {
    let partition = |(index, len): (i32, Option<usize>)| PartitionData {
        partition_index: index,
        aborted_transactions: (index != 0).then(|| vec![AbortedTransaction::default(); index as usize]),
        diverging_epoch: EpochEndOffset { epoch: index - 1, end_offset: i64::from(index) - 1 },
        records: len.map(|len| Records::Bytes((0..len).map(|i| (i % 251) as u8 ^ index as u8).collect())),
        ..PartitionData::default()
    };
    let topic = |id, partitions: &[(i32, Option<usize>)]| FetchableTopicResponse {
        topic_id: Uuid([id; 16]),
        partitions: partitions.iter().copied().map(partition).collect(),
        ..FetchableTopicResponse::default()
    };
    let responses = vec![
        topic(1, &[]),
        topic(2, &[(0, Some(LARGE)), (1, None), (2, Some(LARGE - 1)), (3, Some(LARGE + 1))]),
        topic(3, &[]),
        topic(4, &[(7, Some(LARGE)), (1, Some(0)), (2, Some(2 * LARGE))]),
    ];
    FetchResponse { responses, ..FetchResponse::default() }
}

fn frame_of(response: &FetchResponse, version: i16) -> Vec<u8> {
    let (mut frame, mut gaps) = (BytesMut::new(), Vec::new());
    let mut w = Writer::new(&mut frame, &mut gaps);
    ResponseHeader { correlation_id: 9 }.encode(&mut w, 1);
    response.encode(&mut w, version);
    [&(frame.len() as u32).to_be_bytes(), &frame[..]].concat()
}

/// Reads at most `each` bytes at a time until the frame is whole or `sent` ends; gives the input.
fn read(incoming: &mut IncomingResponse<'_>, mut input: BytesMut, mut sent: &[u8], each: usize) -> BytesMut {
    loop {
        let most = sent.len().min(each);
        let n = match incoming.room(&mut input) {
            _ if sent.is_empty() => return input,
            Room::Input(room) => {
                input.extend_from_slice(&sent[..most.min(room)]);
                most.min(room)
            }
            Room::Apart(room) => {
                let n = most.min(room.len());
                room[..n].copy_from_slice(&sent[..n]);
                incoming.received(n);
                n
            }
        };
        assert!(n > 0);
        sent = &sent[n..];
    }
}

#[test]
fn large_records_land_in_their_buffers_and_the_answer_stays_the_same() {
    let sent = answer();
    let ways = [(0, 1), (0, 1_000), (0, usize::MAX), (LARGE + 500, 70_001), (usize::MAX, 1)];
    for (version, (at_once, each)) in [VERSION, PROMPT_VERSION].into_iter().cycle().zip(ways) {
        let (frame, mut asked) = ([&frame_of(&sent, version)[..], b"next"].concat(), Vec::new());
        let mut buffer_for = |id: TopicPartition, len| {
            asked.push((id.topic.0.0[0], id.partition.0, len));
            Buffer::new(100 + id.partition.0 as u64, len).filter(|_| id.partition.0 != 7)
        };
        let (mut incoming, (first, rest)) =
            (IncomingResponse::new(&mut buffer_for), frame.split_at(at_once.min(frame.len())));
        let mut input = read(&mut incoming, first.into(), rest, each).freeze();
        let len = input.get_u32() as usize;
        assert_eq!((&input[len..], len / LARGE), (&b"next"[..], 2), "{at_once} {each}");
        let mut got = FetchResponse::decode(&mut Reader::new(&input.slice(5..len)), version).unwrap();
        incoming.complete(&mut got);
        assert!(got == sent, "{at_once} {each}");
        assert_eq!(
            got.responses[1].partitions[3].records.as_ref().unwrap().bytes().as_ptr().addr() % 4096,
            103
        );
        assert_eq!(asked, [(2, 0, LARGE), (2, 3, LARGE + 1), (4, 7, LARGE), (4, 2, 2 * LARGE)]);
    }
}

#[test]
fn a_damaged_frame_is_read_to_its_end_and_no_further() {
    let whole = frame_of(&answer(), VERSION);
    let heads = (4..110).chain(LARGE + 100..LARGE + 220);
    for (at, byte) in heads.flat_map(|at| [0, 0x7f, 0xff].map(|byte| (at, byte))) {
        let mut frame = [&whole[..], b"next"].concat();
        frame[at] = byte;
        let mut buffer_for = |_, len| Buffer::new(0, len);
        let mut input =
            read(&mut IncomingResponse::new(&mut buffer_for), BytesMut::new(), &frame, usize::MAX);
        let len = input.get_u32() as usize;
        assert_eq!(&input[len..], b"next", "{byte} at {at}");
    }
}
