//! Questions of segments to the other copies of their group.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::BytesMut;
use node_core::{ALARMS_AT_ONCE_MAX, Question};
use node_link::{Caller, Outbox, Stream, handshake};
use segment::Taken;
use tokio::sync::mpsc;
use wire_format::Member;
use wire_format::message::{Request, Response};

use crate::copies::Arrived;
use crate::metrics::{CATCH_UP_QUESTIONS, CATCH_UP_UNANSWERED};
use crate::work::Work;

/// Questions waiting to be asked, of all peers and of each.
pub(crate) const QUEUE_MAX: usize = 2 * ALARMS_AT_ONCE_MAX;
/// How long a peer may take.
const ANSWER_LIMIT: Duration = Duration::from_secs(4);
/// How long it may take for versions: they are many, and the peer that gives them yields to everybody else.
const VERSIONS_LIMIT: Duration = Duration::from_secs(9);

/// Where answers go.
#[derive(Clone)]
pub(crate) struct Answers {
    pub(crate) work: mpsc::Sender<Work>,
    pub(crate) versions: mpsc::Sender<Arrived>,
}

impl Answers {
    /// Hands an answer on; `false`: the node ends.
    async fn hand_on(&self, question: Question, response: Option<Response>) -> bool {
        let segment = question.segment;
        let work = match (question.part, question.request, response) {
            (None, Request::TellStanding { .. }, response) => match response {
                response @ Some(Response::Standing(_)) => Work::Fetched { segment, response },
                // The next one is asked soon.
                _ => return true,
            },
            (None, _, response) => Work::Fetched { segment, response },
            (Some(part), Request::FetchVersions { from, .. }, Some(Response::Versions(versions))) => {
                let arrived = Arrived {
                    segment,
                    part,
                    from,
                    versions,
                };
                return self.versions.send(arrived).await.is_ok();
            }
            (Some(part), _, response) => {
                let taken = match response {
                    Some(Response::Refused(refusal)) => Taken::Refused(refusal),
                    _ => Taken::Nothing,
                };
                Work::Taken { segment, part, taken }
            }
        };
        self.work.send(work).await.is_ok()
    }
}

/// Hands every question to the task for its peer: a peer that does not answer keeps nobody from asking the others.
pub(crate) async fn run(caller: Caller, mut questions: mpsc::Receiver<Question>, answers: Answers) {
    // Dropped with this future, and their tasks with them. There are as many as the groups have nodes, and as many again for
    // versions, behind which nothing else shall wait.
    let mut peers: BTreeMap<(String, bool), mpsc::Sender<Question>> = BTreeMap::new();
    while let Some(question) = questions.recv().await {
        let named = (question.peer.node.clone(), question.part.is_some());
        let peer = peers.entry(named).or_insert_with(|| {
            let (peer, its_questions) = mpsc::channel(QUEUE_MAX);
            tokio::spawn(ask_all(caller.clone(), its_questions, answers.clone()));
            peer
        });
        if let Err(mpsc::error::TrySendError::Full(question)) = peer.try_send(question) {
            // The segment will find its question lost, and ask another peer.
            tracing::debug!(peer = %question.peer.node, "peer.ask: too many questions wait for it");
        }
    }
}

/// Asks one peer one question after the other, but all those for standings at once: the resting segments of a volume have them at the
/// same time. The connection is kept as long as it works.
async fn ask_all(caller: Caller, mut questions: mpsc::Receiver<Question>, answers: Answers) {
    let is_for_standing = |question: &Question| matches!(question.request, Request::TellStanding { .. });
    let (mut connection, mut waiting) = (None, Vec::new());
    while !waiting.is_empty() || 0 < questions.recv_many(&mut waiting, QUEUE_MAX).await {
        let count = waiting.iter().take_while(|question| is_for_standing(question)).count();
        let asked: Vec<Question> = waiting.drain(..count.max(1)).collect();
        CATCH_UP_QUESTIONS.add(asked.len() as u64);
        let (peer, limit) = (&asked[0].peer, asked[0].part.map_or(ANSWER_LIMIT, |_| VERSIONS_LIMIT));
        let requests: Vec<&Request> = asked.iter().map(|question| &question.request).collect();
        let mut responses = match tokio::time::timeout(limit, ask(&caller, connection.take(), peer, &requests)).await {
            Ok(Ok((stream, responses))) => {
                connection = Some(stream);
                responses.into_iter()
            }
            unanswered => {
                let why = unanswered.ok().and_then(Result::err);
                let error = why.map_or("no answer in time".to_owned(), |error| error.to_string());
                tracing::debug!(peer = %peer.node, error, "peer.ask");
                CATCH_UP_UNANSWERED.add(asked.len() as u64);
                Vec::new().into_iter()
            }
        };
        for question in asked {
            if !answers.hand_on(question, responses.next()).await {
                return;
            }
        }
    }
}

/// Asks short questions in one write. Answers with the connection that they were asked on, and a response for each, in their order.
pub(crate) async fn ask(
    caller: &Caller,
    kept: Option<Stream>,
    peer: &Member,
    requests: &[&Request],
) -> std::io::Result<(Stream, Vec<Response>)> {
    let mut stream = match kept {
        Some(stream) => stream,
        None => caller.connect(&peer.node, Some(&peer.address)).await?,
    };
    let mut outbox = Outbox::default();
    let frames = (1..)
        .zip(requests)
        .flat_map(|(number, request)| handshake::request_frame(number, request));
    frames.for_each(|part| outbox.push(part));
    outbox.write_to(stream.duplex()).await?;
    let (mut buffer, mut responses) = (BytesMut::new(), BTreeMap::new());
    while responses.len() < requests.len() {
        match handshake::take_response(&mut buffer)? {
            Some((number, _)) if !(1..=requests.len() as u64).contains(&number) => {
                return Err(std::io::Error::other("an answer to no question"));
            }
            Some((number, response)) => drop(responses.insert(number, response)),
            None => handshake::read_more(stream.duplex(), &mut buffer).await?,
        }
    }
    Ok((stream, responses.into_values().collect()))
}

#[cfg(test)]
mod tests {
    use node_link::{Addresses, Credentials, Secret};
    use tokio::io::AsyncWriteExt;
    use tokio::net::{TcpListener, TcpStream};
    use units::{ClusterId, SegmentId, SegmentKind, Zone};
    use wire_format::Refusal;
    use wire_format::frame::encode_response;

    use super::*;

    fn answer(number: u64) -> Response {
        let what = number.to_string();
        Response::Refused(Refusal::Malformed { what })
    }

    /// Asks two questions of a peer that answers with these numbers.
    async fn asked(numbers: [u64; 2]) -> std::io::Result<Vec<Response>> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let asking = TcpStream::connect(listener.local_addr()?).await?;
        let (mut answering, _) = listener.accept().await?;
        for number in numbers {
            for part in encode_response(number, &answer(number)) {
                answering.write_all(&part).await?;
            }
        }
        let caller = Caller {
            credentials: Credentials {
                cluster: ClusterId::from_bytes([1; 16]),
                secret: Secret::from_bytes([2; 32]),
                name: "storage-1".to_owned(),
            },
            addresses: Addresses::default(),
        };
        let peer = Member {
            segment: SegmentId::from_bytes([3; 16]),
            node: "storage-2".to_owned(),
            address: String::new(),
            zone: Zone::ALL[0],
            kind: SegmentKind::Full,
        };
        let request = Request::TellStanding { segment: peer.segment };
        Ok(ask(&caller, Some(Stream::Local(asking)), &peer, &[&request; 2])
            .await?
            .1)
    }

    #[tokio::test]
    async fn each_question_gets_its_own_answer_or_none_does() {
        assert_eq!(asked([2, 1]).await.expect("both are answered"), [answer(1), answer(2)]);
        let error = asked([1, 3]).await.expect_err("the second is not");
        assert_eq!(error.to_string(), "an answer to no question");
    }
}
