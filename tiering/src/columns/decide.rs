//! Decides a column's type and reading from the sorts of its values.
//!
//! A *sort* is a class of values, finer than a type. `BigInt` is beyond 2^53, `Wide` beyond 64 bits (its kind `WIDE` is
//! `decimal(38,0)`), `Code` is `01067`, and a `Weak` number may also be text, like `"30"`. In CSV, `PointOrGroup` (`1.200`),
//! `CommaOrGroup` (`1,200`) and `Pair` (`2,4`) are `AMBIGUOUS`, and `PointGroups` is `1.234.567`. `deciding()` counts the values
//! that have a say in a type.
//!
//! `Number` is a fraction with a point, `CommaNumber` one with a comma, and `GROUPED` sorts, like `1,234.50`, show the
//! mark between thousands. `Json` is an array or object as text. `values()` counts what `deciding()` does, plus the
//! texts that stand for "no value". A *path* is the keys that lead to a value in a record.
//!
//! A column's *reading* is its unit of time or decimal mark. Its `sorts` are those that it has had; they are *complete* if it has
//! noted them from its start (`FRESH`). It `is_asked` if the user named its type in `lake.columns`.
//!
//! Invariants:
//! - The functions are pure.
//! - A text that stands for "no value" decides nothing.
//! - A number column stays one, unless its only numbers were a guess.
//! - A unit is guessed once, from the first numbers of a new column.
//!
//! Called by `infer` and `revise`.

use super::decode::csv_number::CsvDialect;
use super::kind::{ColumnKind, DecimalMark, EpochUnit, Nesting, Reading};
use super::list::Column;
use super::notes::AMBIGUOUS;
use super::observed::{SortCounts, ValueSort, ValueSorts};

/// A JSON column with codes such as `"01067"` is text if fewer than one in so many of its values are written as numbers.
const NUMBERS_SHARE: u64 = 10;

/// The settings of a topic that inference depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InferenceOptions {
    /// Whether strings that are dates or times become columns of dates and times.
    pub dates: bool,
    /// The limit on inferred columns.
    pub columns_max: usize,
    pub nesting: Nesting,
    /// `None`: the values are JSON.
    pub dialect: Option<CsvDialect>,
    /// New columns must be such that brokers before format version 8 understand them.
    pub is_held_back: bool,
    /// A key gets a column however few rows have it.
    pub takes_rare: bool,
}

/// What a column is, apart from its name and place.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ColumnType {
    pub kind: ColumnKind,
    pub reading: Reading,
    pub sorts: ValueSorts,
}

impl ColumnType {
    /// A string column, which holds every value.
    pub fn text() -> ColumnType {
        ColumnType { kind: ColumnKind::String, ..ColumnType::default() }
    }
}

/// The columns that a path gets for its first values.
pub(super) struct TypeChoice {
    pub column_type: ColumnType,
    /// That type does not hold all values, so a text column must be beside it.
    pub needs_text: bool,
}

/// What an existing column needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ColumnRevision {
    /// A column that replaces it.
    pub heir: Option<ColumnType>,
    /// A text column beside it, for values that it does not hold.
    pub needs_text: bool,
    /// Its sorts from now on.
    pub sorts: ValueSorts,
}

/// How many values are of each class of numbers, once the decimal mark is known.
struct NumberCounts {
    /// All integers, including `big` and `wide`.
    wholes: u64,
    /// Integers of 64 bits that a double may round.
    big: u64,
    /// Integers beyond 64 bits.
    wide: u64,
    fractions: u64,
    /// Values that are no numbers.
    others: u64,
}

/// Whether a column has numbers apart from the values that are being counted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum EarlierNumbers {
    Absent,
    Present,
}

/// The decimal mark that a CSV column's values show, or else the usual one. `None` for JSON.
/// The usual one, `default_mark`, is a comma if the delimiter is a semicolon, and else a point.
fn decimal_mark(counts: &SortCounts, dialect: Option<CsvDialect>) -> Option<DecimalMark> {
    let dialect = dialect?;
    // `lake.csv.decimal` sets the mark.
    if dialect.decimal.is_some() {
        return Some(dialect.default_mark());
    }

    let shows_point = counts.sum(&[ValueSort::Number, ValueSort::GroupedNumber, ValueSort::CommaGroups]) > 0;
    let shows_comma =
        counts.sum(&[ValueSort::CommaNumber, ValueSort::GroupedCommaNumber, ValueSort::PointGroups]) > 0;
    let has_only_pairs = counts.get(ValueSort::Pair) > 0
        && counts.sum(&[ValueSort::Int, ValueSort::BigInt, ValueSort::Wide]) == 0;

    if shows_point && shows_comma {
        Some(DecimalMark::Both)
    } else if shows_point {
        Some(DecimalMark::Point)
    } else if shows_comma || has_only_pairs {
        Some(DecimalMark::Comma)
    } else {
        Some(dialect.default_mark())
    }
}

/// The reading of a number column with this mark. One stray `2,5` is enough to make every `1.250` a thousand, so that is a guess
/// until a value shows its thousands.
fn reading_with(mark: Option<DecimalMark>, counts: &SortCounts, options: InferenceOptions) -> Reading {
    let is_unusual = mark
        .zip(options.dialect)
        .is_some_and(|(mark, dialect)| mark != dialect.default_mark() && mark != DecimalMark::Both);
    Reading { mark, is_guess: is_unusual && counts.sum(&ValueSort::GROUPED) == 0, unit: None }
}

/// Divides values into classes of numbers, as a column with this decimal mark would read them.
fn classify(
    counts: &SortCounts,
    mark: Option<DecimalMark>,
    options: InferenceOptions,
    earlier: EarlierNumbers,
) -> NumberCounts {
    // Of `1.200` and `1,200`, the mark makes one a fraction and the other a thousand.
    // With no mark or with `Both`, the dialect's usual mark decides.
    let reads_comma =
        options.dialect.is_some_and(|dialect| dialect.effective_mark(mark) == DecimalMark::Comma);
    let read_as_fraction = if reads_comma { ValueSort::CommaOrGroup } else { ValueSort::PointOrGroup };
    let read_as_thousand = if reads_comma { ValueSort::PointOrGroup } else { ValueSort::CommaOrGroup };

    let mut small = counts.get(ValueSort::Int);
    let mut big = counts.get(ValueSort::BigInt);
    let mut wide = counts.get(ValueSort::Wide);
    let mut fractions = counts.get(read_as_fraction) + counts.sum(&ValueSort::FRACTIONS);
    if matches!(mark, Some(DecimalMark::Comma | DecimalMark::Both)) {
        fractions += counts.get(ValueSort::Pair);
    }

    // Values that may also be text, such as "30" in quotes, are numbers only beside other numbers.
    if earlier == EarlierNumbers::Present || small + big + wide + fractions > 0 {
        small += counts.sum(&[
            read_as_thousand,
            ValueSort::WeakInt,
            ValueSort::PointGroups,
            ValueSort::CommaGroups,
        ]);
        big += counts.get(ValueSort::WeakBigInt);
        wide += counts.get(ValueSort::WeakWide);
        fractions += counts.get(ValueSort::WeakNumber);
    }

    // `12E3` may be a code, so it is a number only beside fractions.
    if fractions > 0 {
        fractions += counts.get(ValueSort::Power);
    }

    let wholes = small + big + wide;
    NumberCounts { wholes, big, wide, fractions, others: counts.deciding() - wholes - fractions }
}

/// How many of the values are numbers.
pub(super) fn count_numbers(counts: &SortCounts, options: InferenceOptions) -> u64 {
    let classes = classify(counts, decimal_mark(counts, options.dialect), options, EarlierNumbers::Absent);
    classes.wholes + classes.fractions
}

/// The type of an inferred column of this kind that has had these values.
fn inferred_type(kind: ColumnKind, counts: &SortCounts, options: InferenceOptions) -> ColumnType {
    let has_mark = kind.is_number() && !options.is_held_back;
    let mark = if has_mark { decimal_mark(counts, options.dialect) } else { None };

    // A column remembers its sorts only if further ones may change its decimal mark or its kind.
    let is_undecided_text = kind == ColumnKind::String
        && !options.is_held_back
        && counts.sum(&[ValueSort::Text, ValueSort::Code, ValueSort::Json]) == 0;
    let sorts = if mark.is_some() || is_undecided_text {
        ValueSorts::FRESH.with(counts)
    } else {
        ValueSorts::default()
    };

    ColumnType { kind, reading: reading_with(mark, counts, options), sorts }
}

/// Chooses the type of a path's first column from its values.
pub(super) fn first_type(counts: &SortCounts, options: InferenceOptions) -> TypeChoice {
    let classes = classify(counts, decimal_mark(counts, options.dialect), options, EarlierNumbers::Absent);
    let numbers = classes.wholes + classes.fractions;
    let total = numbers + classes.others;

    // No inferred type holds both fractions and large integers, so the more frequent ones win.
    let large = classes.big + classes.wide;
    let number_kind = if classes.fractions > large {
        ColumnKind::Double
    } else if classes.wide > 0 {
        ColumnKind::WIDE
    } else {
        ColumnKind::Long
    };
    // How many of the values a column of that kind would hold.
    let held = if number_kind == ColumnKind::Double { numbers - large } else { classes.wholes };

    // Codes are digits too, so a numeric column of only the other values would give meaningless sums.
    // JSON tells numbers from strings, so there it takes a column of nearly only strings.
    let is_quoted = counts.sum(&[ValueSort::Int, ValueSort::BigInt, ValueSort::Wide, ValueSort::Number])
        * NUMBERS_SHARE
        < total;
    let has_codes =
        counts.get(ValueSort::Code) > 0 && (options.dialect.is_some() || options.is_held_back || is_quoted);
    let is_mostly_held = !has_codes && held > total - held && !(options.is_held_back && held < numbers);

    let kind = if total == 0 {
        ColumnKind::String
    } else if counts.get(ValueSort::Bool) == total {
        ColumnKind::Boolean
    } else if is_mostly_held {
        number_kind
    } else if options.dates && counts.get(ValueSort::Date) == total {
        ColumnKind::Date
    } else if options.dates && counts.get(ValueSort::Time) == total {
        ColumnKind::Timestamptz
    } else {
        ColumnKind::String
    };
    TypeChoice {
        column_type: inferred_type(kind, counts, options),
        needs_text: kind.is_number() && held < total,
    }
}

/// The sorts that a column always holds. They are among its unfit ones only if it was added after they were counted.
fn sorts_held_by(kind: ColumnKind) -> &'static [ValueSort] {
    match kind {
        ColumnKind::Long => &[
            ValueSort::Int,
            ValueSort::BigInt,
            ValueSort::WeakInt,
            ValueSort::WeakBigInt,
            ValueSort::NoValue,
        ],
        ColumnKind::Double => &[
            ValueSort::Int,
            ValueSort::Number,
            ValueSort::GroupedNumber,
            ValueSort::WeakInt,
            ValueSort::WeakNumber,
            ValueSort::NoValue,
        ],
        ColumnKind::Boolean => &[ValueSort::Bool, ValueSort::NoValue],
        ColumnKind::Date => &[ValueSort::Date, ValueSort::NoValue],
        ColumnKind::Timestamptz => &[ValueSort::Time, ValueSort::NoValue],
        _ => &[ValueSort::NoValue],
    }
}

/// The unit in which all of a new column's first numbers are likely times, if milliseconds are not.
fn guessed_unit(column: &Column, taken: &SortCounts) -> Option<EpochUnit> {
    // The first three are likely times in that unit but not in milliseconds. `Count` is any other number.
    let number_sorts = [ValueSort::Seconds, ValueSort::Micros, ValueSort::Nanos, ValueSort::Count];
    let had_no_numbers = column.sorts.is_complete() && !column.sorts.has_any(&number_sorts);
    let numbers = taken.sum(&number_sorts);
    if !column.kind.is_timestamp() || column.reading.unit.is_some() || !had_no_numbers || numbers == 0 {
        return None;
    }

    let units = [
        (ValueSort::Seconds, EpochUnit::Seconds),
        (ValueSort::Micros, EpochUnit::Micros),
        (ValueSort::Nanos, EpochUnit::Nanos),
    ];
    units.into_iter().find(|(sort, _)| taken.get(*sort) == numbers).map(|(_, unit)| unit)
}

/// Whether `mark` changes what some of a column's values mean, or whether that meaning is a guess.
fn changes_reading(
    column: &Column,
    mark: Option<DecimalMark>,
    counts: &SortCounts,
    options: InferenceOptions,
) -> bool {
    let is_other_guess =
        column.sorts.is_complete() && reading_with(mark, counts, options).is_guess != column.reading.is_guess;
    (mark != column.reading.mark && counts.sum(&AMBIGUOUS) > 0)
        || (is_other_guess && counts.sum(&[ValueSort::PointOrGroup, ValueSort::CommaOrGroup]) > 0)
}

/// What a numeric column needs after a batch. The arguments are those of `revise`.
fn revise_number(
    column: &Column,
    unfit: &SortCounts,
    taken: &SortCounts,
    options: InferenceOptions,
    fits_double: bool,
) -> ColumnRevision {
    // A column remembers only which sorts it has had, so each of them counts as one value.
    let all = column.sorts.counts().plus(taken).plus(unfit);

    // Only a column that has noted all of its sorts can tell that another decimal mark suits it better.
    let known_mark = if column.sorts.is_complete() {
        decimal_mark(&all, options.dialect).or(column.reading.mark)
    } else {
        column.reading.mark
    };
    let reads_otherwise = changes_reading(column, known_mark, &all, options);

    // One integer stands for the numbers that the column has, so that `2,4` alone does not make the mark a comma.
    let mut with_integer = all;
    with_integer.add(ValueSort::Int, 1);
    let mark = known_mark.or(decimal_mark(&with_integer, options.dialect));
    let classes = classify(unfit, mark, options, EarlierNumbers::Present);

    let had_sure_numbers =
        column.sorts.has_any(&[ValueSort::Int, ValueSort::Number, ValueSort::GroupedNumber]);
    let mut kind = column.kind;
    let mut still_unfit = 0;
    if !column.is_asked {
        if reads_otherwise && !had_sure_numbers && !first_type(&all, options).column_type.kind.is_number() {
            // Its numbers were `2,4` and the like, which turn out to be lists.
            kind = ColumnKind::String;
        } else if kind == ColumnKind::Long && classes.fractions > 0 && fits_double {
            kind = ColumnKind::Double;
            still_unfit = classes.others + classes.big + classes.wide;
        } else if kind == ColumnKind::Long && classes.wide > 0 {
            kind = ColumnKind::WIDE;
            still_unfit = classes.others + classes.fractions;
        } else if !reads_otherwise {
            still_unfit = unfit.values();
        }
    }

    let heir = (reads_otherwise || kind != column.kind).then(|| {
        let inferred = inferred_type(kind, &all, options);
        ColumnType { reading: reading_with(inferred.reading.mark.and(mark), &all, options), ..inferred }
    });
    ColumnRevision { heir, needs_text: still_unfit > 0, sorts: column.sorts.with(taken) }
}

/// The type for a string column that was undecided, if its values of new sorts (`taken`) decide for another.
fn narrowed_text(column: &Column, taken: &SortCounts, options: InferenceOptions) -> Option<ColumnType> {
    // An inferred string column is watched until it has had a value that can only be text.
    if !column.is_watched() || taken.is_zero() {
        return None;
    }

    let earlier = column.sorts.counts();
    let choice = first_type(&earlier.plus(taken), options);
    // Without the counts of older rows, a majority is known only if they had no values.
    let is_known = !choice.needs_text || earlier.deciding() == 0;
    (is_known && choice.column_type.kind != ColumnKind::String).then_some(choice.column_type)
}

/// What a column needs after a batch. `unfit`: values that it does not hold. `taken`: its values of new sorts. `fits_double`: a
/// double holds every integer that it has.
pub(super) fn revise(
    column: &Column,
    unfit: &SortCounts,
    taken: &SortCounts,
    options: InferenceOptions,
    fits_double: bool,
) -> ColumnRevision {
    let unfit =
        if column.is_asked { SortCounts::default() } else { unfit.without(sorts_held_by(column.kind)) };
    if column.kind.is_number() {
        return revise_number(column, &unfit, taken, options, fits_double);
    }

    let sorts = column.sorts.with(taken);
    let mut revision = ColumnRevision { heir: None, needs_text: false, sorts };
    if column.is_asked {
        if let Some(unit) = guessed_unit(column, taken) {
            let reading = Reading { unit: Some(unit), is_guess: true, mark: None };
            revision.heir = Some(ColumnType { kind: column.kind, reading, sorts });
        }
    } else if column.kind == ColumnKind::String {
        revision.heir = narrowed_text(column, taken, options);
    } else if column.kind.is_container() {
        revision.needs_text = unfit.values() > 0;
    } else if unfit.deciding() > 0 {
        revision.heir = Some(ColumnType::text());
    }
    revision
}
