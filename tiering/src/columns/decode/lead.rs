//! What a member begins with if its key is written plainly: `"key":`. It is compared without a call for all but long keys.

#[derive(Clone, Debug)]
pub struct Lead {
    /// Empty for a key that needs escapes, which nothing matches.
    text: Box<[u8]>,
    /// The first 32 bytes, and which of their bits count.
    first: [u128; 2],
    mask: [u128; 2],
}

#[inline(always)]
fn halves(bytes: &[u8; 32]) -> [u128; 2] {
    [bytes.first_chunk(), bytes.last_chunk()].map(|half| u128::from_le_bytes(*half.unwrap_or(&[0; 16])))
}

impl Lead {
    pub fn of(key: Option<&str>) -> Lead {
        let text = key.map(|key| format!("\"{key}\":")).unwrap_or_default().into_bytes();
        let first = halves(&std::array::from_fn(|i| text.get(i).copied().unwrap_or(0)));
        let mask = halves(&std::array::from_fn(|i| if i < text.len() { u8::MAX } else { 0 }));
        Lead { text: text.into(), first, mask }
    }

    /// Its length, if `rest` begins with it.
    #[inline(always)]
    pub fn length_in(&self, rest: &[u8]) -> Option<usize> {
        let is_there = match rest.first_chunk().map(halves).filter(|_| self.text.len() <= 32) {
            Some([a, b]) => (a ^ self.first[0]) & self.mask[0] | (b ^ self.first[1]) & self.mask[1] == 0,
            None => rest.starts_with(&self.text),
        };
        (is_there && !self.text.is_empty()).then_some(self.text.len())
    }
}
