//! What a member begins with if its key is written plainly: `"key":`. It is compared without a call for all but long keys.

/// Texts of up to this many bytes are compared as two numbers.
const SHORT_BYTES: usize = 32;

/// The text `"key":`, prepared for a fast comparison with the input.
#[derive(Clone, Debug)]
pub struct MemberPrefix {
    /// The text is empty for a key that needs escapes, and then nothing matches.
    text: Box<[u8]>,
    /// The first `SHORT_BYTES` of the text, padded with zeros.
    head: [u128; 2],
    /// The bits of `head` that are not padding.
    mask: [u128; 2],
}

#[inline(always)]
fn halves(bytes: &[u8; SHORT_BYTES]) -> [u128; 2] {
    [bytes.first_chunk(), bytes.last_chunk()].map(|half| u128::from_le_bytes(*half.unwrap_or(&[0; 16])))
}

impl MemberPrefix {
    /// Prepares the text for `key`, which is `None` if it needs escapes.
    pub fn of(key: Option<&str>) -> MemberPrefix {
        let text = key.map(|key| format!("\"{key}\":")).unwrap_or_default().into_bytes();
        let head = halves(&std::array::from_fn(|at| text.get(at).copied().unwrap_or(0)));
        let mask = halves(&std::array::from_fn(|at| if at < text.len() { u8::MAX } else { 0 }));
        MemberPrefix { text: text.into(), head, mask }
    }

    /// The length of the text, if `input` begins with it.
    #[inline(always)]
    pub fn length_in(&self, input: &[u8]) -> Option<usize> {
        let is_match = match input.first_chunk() {
            Some(input_head) if self.text.len() <= SHORT_BYTES => {
                let [low, high] = halves(input_head);
                let low_difference = (low ^ self.head[0]) & self.mask[0];
                let high_difference = (high ^ self.head[1]) & self.mask[1];
                (low_difference | high_difference) == 0
            }
            _ => input.starts_with(&self.text),
        };
        (is_match && !self.text.is_empty()).then_some(self.text.len())
    }
}
