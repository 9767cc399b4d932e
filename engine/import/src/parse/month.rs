//! Month names in German, French, Spanish, Italian, Portuguese and Dutch.

const NAMES: [&str; 12] = [
    "januari jänner janvier enero gennaio janeiro",
    "februari février febrero febbraio fevereiro",
    "märz mrz mars marzo março maart mrt",
    "aprile avril abril",
    "mayo maggio maio mei",
    "junio juin giugno junho",
    "julio juillet luglio julho",
    "augustus août agosto",
    "september septembre septiembre settembre setembro",
    "oktober octobre octubre ottobre outubro",
    "november novembre noviembre novembro",
    "dezember décembre diciembre dicembre dezembro december",
];

/// The number of the only month with a name that starts with `word`.
pub fn number(word: &str) -> Option<u32> {
    let word = (word.chars().count() >= 3).then(|| word.to_lowercase())?;
    let mut months =
        (1..).zip(NAMES).filter(|(_, names)| names.split(' ').any(|name| name.starts_with(&word)));
    months.next().filter(|_| months.next().is_none()).map(|(number, _)| number)
}
