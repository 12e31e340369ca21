//! Common ends, truncation and validation of histories.

use units::{Epoch, Lsn};

use crate::config::TERMS_MAX;
use crate::{History, Term};

fn term(epoch: u64, start: u64) -> Term {
    Term {
        epoch: Epoch::from_raw(epoch),
        start: Lsn::from_raw(start),
        ..history([]).current().clone()
    }
}

fn history(terms: impl IntoIterator<Item = (u64, u64)>) -> History {
    let first = History::new("us".to_owned());
    terms
        .into_iter()
        .fold(first, |history, (epoch, start)| history.extended(term(epoch, start)))
}

#[test]
fn logs_are_equal_up_to_the_lowest_start_after_their_common_term() {
    for (one, other, end) in [
        (history([(1, 50)]), history([(1, 50)]), Lsn::MAX.raw()),
        (history([]), history([(1, 50), (2, 70)]), 50),
        (history([(1, 50)]), history([(2, 40)]), 40),
        (history([]), history([(1, 50), (2, 30)]), 30),
        (history([(1, 50), (3, 90)]), history([(1, 50), (2, 70)]), 70),
    ] {
        assert_eq!(
            [one.common_end(&other), other.common_end(&one)],
            [Lsn::from_raw(end); 2]
        );
    }
}

#[test]
fn a_history_has_nothing_in_common_with_the_terms_that_it_has_dropped() {
    let through = |last: usize| history((1..=last as u64).map(|epoch| (epoch, 10 * epoch)));
    assert_eq!(through(1).common_end(&through(TERMS_MAX)), Lsn::from_raw(20));
    assert_eq!(through(1).common_end(&through(TERMS_MAX + 1)), Lsn::ZERO);
}

#[test]
fn a_history_that_would_trigger_an_assertion_is_not_decoded() {
    let before_its_failover = Term {
        failover_epoch: Epoch::from_raw(9),
        ..term(1, 0)
    };
    for terms in [vec![], vec![term(1, 0), term(1, 5)], vec![before_its_failover]] {
        assert!(History::try_from(terms).is_err());
    }
    assert!(History::try_from(vec![term(1, 5), term(2, 0)]).is_ok());
}
