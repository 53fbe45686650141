//! Notices that a topic of the source was deleted, or created again.
//!
//! Invariant: nothing is fetched while there is doubt, and only a lasting doubt stops the topic, because a broker that has just
//! started may answer from old metadata.

use protocol::Uuid;
use wrong::Rule;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sameness {
    Same,
    Doubted(&'static str),
    Changed(&'static str),
}

#[derive(Debug, Default)]
pub struct TopicIdentity {
    doubted_since_ms: Option<i64>,
}

impl TopicIdentity {
    /// `found` is the id that the source's metadata has for the name; a source without ids gives zero.
    pub fn hear(&mut self, now_ms: i64, patience_ms: i64, noted: Uuid, found: Option<Uuid>) -> Sameness {
        let is_other = |id: Uuid| id != noted && ![id, noted].contains(&Uuid::ZERO);
        let why = match found {
            None => "the source has deleted the topic",
            Some(id) if is_other(id) && !wrong::is(Rule::NewTopicIdIgnored) => {
                "the source has deleted the topic and created another of its name"
            }
            Some(_) => {
                self.doubted_since_ms = None;
                return Sameness::Same;
            }
        };

        let since_ms = *self.doubted_since_ms.get_or_insert(now_ms);
        if now_ms - since_ms >= patience_ms { Sameness::Changed(why) } else { Sameness::Doubted(why) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_doubt_stops_a_topic() {
        let noted = Uuid([1; 16]);
        let mut identity = TopicIdentity::default();

        assert!(matches!(identity.hear(0, 10, noted, None), Sameness::Doubted(_)));
        assert_eq!(identity.hear(9, 10, noted, Some(noted)), Sameness::Same);
        assert!(matches!(identity.hear(20, 10, noted, None), Sameness::Doubted(_)));
        assert!(matches!(identity.hear(30, 10, noted, Some(Uuid([2; 16]))), Sameness::Changed(_)));
    }

    #[test]
    fn a_new_id_is_noticed_but_not_by_the_wrong_rule() {
        let is_same =
            || TopicIdentity::default().hear(0, 0, Uuid([1; 16]), Some(Uuid([2; 16]))) == Sameness::Same;
        assert!(!is_same());

        wrong::set(Some(Rule::NewTopicIdIgnored), None);
        assert!(is_same());
    }

    #[test]
    fn a_source_that_is_upgraded_to_topic_ids_is_the_same() {
        assert_eq!(TopicIdentity::default().hear(0, 0, Uuid::ZERO, Some(Uuid([2; 16]))), Sameness::Same);
    }
}
