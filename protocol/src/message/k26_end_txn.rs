//! EndTxn (api key 26), versions 0-5, flexible from 3. Generated from schema/messages.kmn.
//!
//! Never edit: `cargo xtask gen` writes it. Called by the handler of the same number.

pub use request::EndTxnRequest;
pub use response::EndTxnResponse;

pub mod request {
    use crate::primitive::{DecodeError, Message, Reader, Str, Writer};

    #[derive(Clone, Debug, PartialEq)]
    pub struct EndTxnRequest {
        pub transactional_id: Str,
        pub producer_id: i64,
        pub producer_epoch: i16,
        pub committed: bool,
    }

    impl Default for EndTxnRequest {
        fn default() -> Self {
            Self { transactional_id: Str::default(), producer_id: 0, producer_epoch: 0, committed: false }
        }
    }

    impl Message for EndTxnRequest {
        #[inline]
        fn decode(r: &mut Reader<'_>, v: i16) -> Result<Self, DecodeError> {
            let flex = v >= 3;
            let mut m = Self::default();
            m.transactional_id =
                r.name(flex, crate::primitive::TRANSACTIONAL_ID_MAX)?.ok_or(DecodeError::NullNotAllowed)?;
            m.producer_id = r.i64()?;
            m.producer_epoch = r.i16()?;
            m.committed = r.bool()?;
            if flex {
                r.skip_tags()?;
            }
            Ok(m)
        }

        #[inline]
        fn encode(&self, w: &mut Writer<'_>, v: i16) {
            let flex = v >= 3;
            w.string(flex, Some(&self.transactional_id));
            w.i64(self.producer_id);
            w.i16(self.producer_epoch);
            w.bool(self.committed);
            if flex {
                w.no_tags();
            }
        }
    }
}

pub mod response {
    use crate::primitive::{DecodeError, Message, Reader, Writer};

    #[derive(Clone, Debug, PartialEq)]
    pub struct EndTxnResponse {
        pub throttle_time_ms: i32,
        pub error_code: i16,
        pub producer_id: i64,
        pub producer_epoch: i16,
    }

    impl Default for EndTxnResponse {
        fn default() -> Self {
            Self { throttle_time_ms: 0, error_code: 0, producer_id: -1, producer_epoch: -1 }
        }
    }

    impl Message for EndTxnResponse {
        #[inline]
        fn decode(r: &mut Reader<'_>, v: i16) -> Result<Self, DecodeError> {
            let flex = v >= 3;
            let mut m = Self::default();
            m.throttle_time_ms = r.i32()?;
            m.error_code = r.i16()?;
            if v >= 5 {
                m.producer_id = r.i64()?;
            }
            if v >= 5 {
                m.producer_epoch = r.i16()?;
            }
            if flex {
                r.skip_tags()?;
            }
            Ok(m)
        }

        #[inline]
        fn encode(&self, w: &mut Writer<'_>, v: i16) {
            let flex = v >= 3;
            w.throttle_time(self.throttle_time_ms);
            w.i16(self.error_code);
            if v >= 5 {
                w.i64(self.producer_id);
            }
            if v >= 5 {
                w.i16(self.producer_epoch);
            }
            if flex {
                w.no_tags();
            }
        }
    }
}
