//! The time zone abbreviations of `pg_timezone_abbrevs`.

use super::zone::{Names, Zone};
use crate::Result;
use chrono_tz::Tz;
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
const CHANGING: &[(Tz, &str)] = &[
    (Tz::Pacific__Niue, "NUT"),
    (Tz::Pacific__Rarotonga, "CKT"),
    (Tz::Pacific__Easter, "EASST EAST"),
    (Tz::America__Guyana, "GYT"),
    (Tz::America__Caracas, "VET"),
    (Tz::America__Argentina__Buenos_Aires, "ARST ART"),
    (Tz::America__Santiago, "CLT"),
    (Tz::Atlantic__Stanley, "FKST FKT"),
    (Tz::America__Asuncion, "PYT"),
    (Tz::Europe__Volgograd, "VOLT"),
    (Tz::Asia__Yerevan, "AMST"),
    (Tz::Asia__Baku, "AZST AZT"),
    (Tz::Asia__Tbilisi, "GEST GET"),
    (Tz::Antarctica__Mawson, "MAWT"),
    (Tz::Asia__Ashgabat, "TMT"),
    (Tz::Asia__Yekaterinburg, "YEKT"),
    (Tz::Asia__Colombo, "LKT"),
    (Tz::Indian__Chagos, "IOT"),
    (Tz::Asia__Bishkek, "KGT"),
    (Tz::Asia__Omsk, "OMSST OMST"),
    (Tz::Antarctica__Davis, "DAVT"),
    (Tz::Asia__Krasnoyarsk, "KRAST KRAT"),
    (Tz::Asia__Novosibirsk, "NOVST NOVT"),
    (Tz::Asia__Irkutsk, "IRKST IRKT"),
    (Tz::Asia__Singapore, "SGT"),
    (Tz::Asia__Ulaanbaatar, "ULAT"),
    (Tz::Asia__Yakutsk, "YAKST YAKT"),
    (Tz::Asia__Vladivostok, "VLAST VLAT"),
    (Tz::Pacific__Kosrae, "KOST"),
    (Tz::Australia__Lord_Howe, "LHDT"),
    (Tz::Asia__Magadan, "MAGST MAGT"),
    (Tz::Asia__Anadyr, "ANAST ANAT"),
    (Tz::Asia__Kamchatka, "PETST PETT"),
    (Tz::Pacific__Fakaofo, "TKT"),
    (Tz::Pacific__Kiritimati, "LINT"),
];

static ZONES: LazyLock<Names<Zone>> = LazyLock::new(|| {
    let fixed = STANDARD.iter().chain(DAYLIGHT).map(|&(minutes, names)| (Zone::fixed(minutes * 60), names));
    let changing = CHANGING.iter().map(|&(zone, names)| (Zone::Named(zone), names));
    let all = fixed.chain(changing).chain([(Zone::MoscowStandard, "MSK")]);
    Names::new(all.flat_map(|(zone, names)| names.split(' ').map(move |name| (name, zone.clone()))))
});

pub fn zone(name: &str) -> Option<Zone> {
    ZONES.get(name).cloned()
}

pub fn is_daylight(name: &str) -> bool {
    DAYLIGHT.iter().flat_map(|(_, names)| names.split(' ')).any(|known| known.eq_ignore_ascii_case(name))
}

/// The zone that an argument names. Abbreviations take precedence over full names.
pub fn any_zone(name: &str) -> Result<Zone> {
    zone(name).map_or_else(|| Zone::named(name), Ok)
}
