//! The time zone abbreviations of `pg_timezone_abbrevs`.

use super::zone::{Names, Zone};
use crate::Result;
use std::sync::LazyLock;

/// Standard times, by minutes east of Greenwich.
const STANDARD: &[(i64, &str)] = &[
    (-600, "HST TAHT"),
    (-570, "MART"),
    (-540, "AKST GAMT"),
    (-480, "PST"),
    (-420, "MST"),
    (-360, "CST GALT"),
    (-300, "ACT COT EST PET"),
    (-240, "AMT AST BOT"),
    (-210, "NFT NST"),
    (-180, "BRA BRT GFT PMST UYT WGT"),
    (-120, "FNT"),
    (-60, "AZOT EGT"),
    (0, "GMT UCT UT UTC WET Z ZULU"),
    (60, "CET MET MEZ WAT"),
    (120, "EET IST SAST"),
    (180, "EAT FET"),
    (210, "IRT"),
    (240, "MUT RET SCT"),
    (270, "AFT"),
    (300, "MVT PKT TFT TJT UZT"),
    (345, "NPT"),
    (360, "ALMT BDT BTT XJT"),
    (390, "MMT"),
    (420, "CXT ICT WAST"),
    (480, "AWST BNT BORT CCT HKT MYT PHT"),
    (525, "ACWST"),
    (540, "JAYT JST KST PWT"),
    (570, "ACST CAST"),
    (600, "AEST CHUT DDUT LIGT MPT PGT TRUT YAPT"),
    (630, "LHST"),
    (660, "PONT VUT"),
    (720, "FJT GILT MHT NZST NZT TVT WAKT WFT"),
    (765, "CHAST"),
    (780, "TOT"),
];

/// Daylight-saving times.
const DAYLIGHT: &[(i64, &str)] = &[
    (-480, "AKDT"),
    (-420, "PDT"),
    (-360, "MDT"),
    (-300, "CDT"),
    (-240, "EDT"),
    (-180, "ADT CLST PYST"),
    (-150, "NDT"),
    (-120, "BRST PMDT UYST WGST"),
    (-60, "FNST"),
    (0, "AZOST EGST"),
    (60, "BST WETDST"),
    (120, "BDST CEST CETDST MEST MESZ METDST"),
    (180, "EEST EETDST IDT"),
    (240, "MSD"),
    (300, "MUST"),
    (360, "KGST PKST UZST YEKST"),
    (420, "ALMST"),
    (480, "WADT"),
    (540, "AWSST ULAST WDT"),
    (600, "KDT"),
    (630, "ACDT ACSST CADT SADT"),
    (660, "AEDT AESST"),
    (780, "FJST NZDT"),
    (825, "CHADT"),
];

/// Abbreviations whose offset has changed. Each follows a zone.
const CHANGING: &[(&str, &str)] = &[
    ("Pacific/Niue", "NUT"),
    ("Pacific/Rarotonga", "CKT"),
    ("Pacific/Easter", "EASST EAST"),
    ("America/Guyana", "GYT"),
    ("America/Caracas", "VET"),
    ("America/Argentina/Buenos_Aires", "ARST ART"),
    ("America/Santiago", "CLT"),
    ("Atlantic/Stanley", "FKST FKT"),
    ("America/Asuncion", "PYT"),
    ("Europe/Volgograd", "VOLT"),
    ("Asia/Yerevan", "AMST"),
    ("Asia/Baku", "AZST AZT"),
    ("Asia/Tbilisi", "GEST GET"),
    ("Antarctica/Mawson", "MAWT"),
    ("Asia/Ashgabat", "TMT"),
    ("Asia/Yekaterinburg", "YEKT"),
    ("Asia/Colombo", "LKT"),
    ("Indian/Chagos", "IOT"),
    ("Asia/Bishkek", "KGT"),
    ("Asia/Omsk", "OMSST OMST"),
    ("Antarctica/Davis", "DAVT"),
    ("Asia/Krasnoyarsk", "KRAST KRAT"),
    ("Asia/Novosibirsk", "NOVST NOVT"),
    ("Asia/Irkutsk", "IRKST IRKT"),
    ("Asia/Singapore", "SGT"),
    ("Asia/Ulaanbaatar", "ULAT"),
    ("Asia/Yakutsk", "YAKST YAKT"),
    ("Asia/Vladivostok", "VLAST VLAT"),
    ("Pacific/Kosrae", "KOST"),
    ("Australia/Lord_Howe", "LHDT"),
    ("Asia/Magadan", "MAGST MAGT"),
    ("Asia/Anadyr", "ANAST ANAT"),
    ("Asia/Kamchatka", "PETST PETT"),
    ("Pacific/Fakaofo", "TKT"),
    ("Pacific/Kiritimati", "LINT"),
];

static ZONES: LazyLock<Names<Zone>> = LazyLock::new(|| {
    let fixed = STANDARD.iter().chain(DAYLIGHT).map(|&(minutes, names)| (Zone::fixed(minutes * 60), names));
    let changing = CHANGING.iter().filter_map(|&(zone, names)| Some((Zone::named(zone).ok()?, names)));
    let all = fixed.chain(changing).chain([(Zone::MoscowStandard, "MSK")]);
    Names::new(all.flat_map(|(zone, names)| names.split(' ').map(move |name| (name, zone.clone()))))
});

pub fn zone(name: &str) -> Option<Zone> {
    ZONES.get(name).cloned()
}

/// Each abbreviation, its offset at a timestamp, and whether it stands for daylight-saving time.
pub fn zone_abbreviations(timestamp: i64) -> impl Iterator<Item = (&'static str, i64, bool)> {
    ZONES.all().map(move |(name, zone)| (*name, zone.offset(timestamp), is_daylight(name)))
}

pub fn is_daylight(name: &str) -> bool {
    DAYLIGHT.iter().flat_map(|(_, names)| names.split(' ')).any(|known| known.eq_ignore_ascii_case(name))
}

/// The zone that an argument names. Abbreviations take precedence over full names.
pub fn any_zone(name: &str) -> Result<Zone> {
    zone(name).map_or_else(|| Zone::named(name), Ok)
}
