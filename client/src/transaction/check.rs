//! What a commit requires of rows that it need not read or write.

use bytes::Bytes;
use ebla_kernel::op::Condition;
use ebla_proto::v1;
use ebla_proto::v1::span_check::Test;

/// Must hold at the commit, before the transaction's own writes. Otherwise the commit fails with `CONDITION_FAILED`.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Check(v1::SpanCheck);

impl Check {
    /// The row meets a condition.
    #[must_use]
    pub fn condition(key: impl Into<Bytes>, condition: Condition) -> Self {
        let test = match condition {
            Condition::Absent => Some(Test::Absent(true)),
            Condition::TsIs(ts) => Some(Test::IfTs(ts.0)),
            Condition::ValueIs(value) => Some(Test::IfValue(value)),
            // These are internal. Servers refuse a check without a test.
            Condition::NewestIs(_) | Condition::NotAfter(_) => None,
        };
        Self::new(key.into(), None, test)
    }

    /// The row exists.
    #[must_use]
    pub fn exists(key: impl Into<Bytes>) -> Self {
        Self::new(key.into(), None, Some(Test::Exists(true)))
    }

    /// There is no row in `[from, to)`. Without `to`, the range has no upper bound.
    #[must_use]
    pub fn empty(from: impl Into<Bytes>, to: Option<Bytes>) -> Self {
        Self::new(from.into(), Some(to.unwrap_or_default()), Some(Test::Absent(true)))
    }

    fn new(key: Bytes, to: Option<Bytes>, test: Option<Test>) -> Self {
        Self(v1::SpanCheck { span: Some(v1::Span { key, to }), test })
    }
}

impl From<Check> for v1::SpanCheck {
    fn from(check: Check) -> Self {
        check.0
    }
}
