//! RenewDelegationToken (api key 39), versions 1-2, flexible from 2. Generated from schema/messages.kmn.
//!
//! Never edit: `cargo xtask gen` writes it. Called by the handler of the same number.

pub use request::RenewDelegationTokenRequest;
pub use response::RenewDelegationTokenResponse;

pub mod request {
    use crate::primitive::{DecodeError, Message, Reader, Writer};
    use bytes::Bytes;

    #[derive(Clone, Debug, PartialEq)]
    pub struct RenewDelegationTokenRequest {
        pub hmac: Bytes,
        pub renew_period_ms: i64,
    }

    impl Default for RenewDelegationTokenRequest {
        fn default() -> Self {
            Self { hmac: Default::default(), renew_period_ms: 0 }
        }
    }

    impl Message for RenewDelegationTokenRequest {
        #[inline]
        fn decode(r: &mut Reader<'_>, v: i16) -> Result<Self, DecodeError> {
            let flex = v >= 2;
            let mut m = Self::default();
            m.hmac = r.bytes(flex)?.ok_or(DecodeError::NullNotAllowed)?;
            m.renew_period_ms = r.i64()?;
            if flex {
                r.skip_tags()?;
            }
            Ok(m)
        }

        #[inline]
        fn encode(&self, w: &mut Writer<'_>, v: i16) {
            let flex = v >= 2;
            w.bytes(flex, Some(&self.hmac));
            w.i64(self.renew_period_ms);
            if flex {
                w.no_tags();
            }
        }
    }
}

pub mod response {
    use crate::primitive::{DecodeError, Message, Reader, Writer};

    #[derive(Clone, Debug, PartialEq)]
    pub struct RenewDelegationTokenResponse {
        pub error_code: i16,
        pub expiry_timestamp_ms: i64,
        pub throttle_time_ms: i32,
    }

    impl Default for RenewDelegationTokenResponse {
        fn default() -> Self {
            Self { error_code: 0, expiry_timestamp_ms: 0, throttle_time_ms: 0 }
        }
    }

    impl Message for RenewDelegationTokenResponse {
        #[inline]
        fn decode(r: &mut Reader<'_>, v: i16) -> Result<Self, DecodeError> {
            let flex = v >= 2;
            let mut m = Self::default();
            m.error_code = r.i16()?;
            m.expiry_timestamp_ms = r.i64()?;
            m.throttle_time_ms = r.i32()?;
            if flex {
                r.skip_tags()?;
            }
            Ok(m)
        }

        #[inline]
        fn encode(&self, w: &mut Writer<'_>, v: i16) {
            let flex = v >= 2;
            w.i16(self.error_code);
            w.i64(self.expiry_timestamp_ms);
            w.throttle_time(self.throttle_time_ms);
            if flex {
                w.no_tags();
            }
        }
    }
}
