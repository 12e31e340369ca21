//! The audit log. An input is read as a file of the log, as a server's datagram, and as a record of each audit extension.

use audit_log::{Anchors, Entry, Head, Kind, Line, Verifier, entry_of};
use audit_report::{Event, Report};

pub(crate) fn log(data: &[u8]) {
    let anchors = Anchors::default();
    let mut verifier = Verifier::new(1, &anchors);
    for line in data.split_inclusive(|byte| *byte == b'\n') {
        let _ = (verifier.check_line(line), Line::parse(line).map(|line| line.entry()));
    }
    assert!(verifier.finish().is_ok());

    let text = String::from_utf8_lossy(data);
    let records = [Event::Pgaudit, Event::ServerAudit].map(|event| Report {
        user: "app".to_owned(),
        database: text.to_string(),
        client: String::new(),
        event: event(text.to_string()),
    });
    let decoded = Report::decode(data).map(|(report, _)| report);
    // Whatever a server reports becomes one line, which decodes to the same entry.
    for entry in records.iter().chain(&decoded).filter_map(entry_of) {
        let line = Head::default().extend(&entry);
        assert_eq!(line.lines().count(), 1);
        assert_eq!(Line::parse(line.as_bytes()).and_then(|line| line.entry()), Some(entry));
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let entry = r#"{"time":"","kind":"log","action":"expire","outcome":"succeeded","count":1}"#;
    let (mut head, entry) = (Head::default(), Entry::decode(entry).expect("an entry"));
    let seeds = [
        &*(head.extend(&entry)
            + &head.extend(&Entry {
                kind: Kind::Sql,
                ..entry
            })),
        r#"[{"user":"a","database":"b","client":"c","event":{"login":{"method":"d","refusal":"e"}}},1]"#,
        "AUDIT: SESSION,1,1,ROLE,ALTER ROLE,,,\"ALTER ROLE \"\"a\"\" PASSWORD $$b$$\",<none>",
        "20260101 10:00:00,server,app,::1,7,8,WRITE,d,t,\n",
    ];
    Vec::from(seeds.map(|seed: &str| seed.as_bytes().to_vec()))
}
