use tokio::net::UnixStream;
use units::RelationKey;
use wire_format::scan::{ANSWER_BYTES_MAX, CONTEXT_BYTES_MAX, ScanContext};
use wire_format::{Refusal, Response};

use super::*;
use crate::fake_node::{Node, copy, on_one_thread};
use crate::pages::ReadCopy;
use crate::socket::hear;

const DURABLE: Lsn = Lsn::from_raw(5000);

struct Backend {
    stream: UnixStream,
    buffer: BytesMut,
    relay: Rc<Relay>,
    copies: Vec<Rc<ReadCopy>>,
}

impl Backend {
    async fn over(nodes: impl IntoIterator<Item = Node>) -> Backend {
        let mut copies = Vec::new();
        for node in nodes {
            copies.push(copy(&format!("storage-{}", copies.len()), node).await);
        }
        let (source, _) = crate::fake_node::source(&copies, Duration::from_secs(60));
        let (relay, (stream, theirs)) = (Relay::new(), UnixStream::pair().unwrap());
        let serving = relay.clone();
        tokio::task::spawn_local(async move {
            serving
                .serve(QuietStream::new(theirs)?, |lsn| (source.clone(), lsn))
                .await
        });
        Backend {
            stream,
            buffer: BytesMut::new(),
            relay,
            copies,
        }
    }

    async fn send(&mut self, command: ScanCommand) {
        self.stream.write_all(&encode_fed(&command)).await.unwrap();
    }

    async fn reply(&mut self) -> Option<(u32, u32, Option<Bytes>)> {
        let reply: ScanReply = hear(&mut self.stream, &mut self.buffer, SCAN_FRAME_BYTES_MAX)
            .await
            .ok()?;
        Some((reply.first_block, reply.count, reply.answer))
    }
}

fn scan(block: u32, count: u32) -> ScanCommand {
    let first = RelationKey {
        tablespace: 1663,
        database: 5,
        relation: 9,
    }
    .fork(0)
    .page(block);
    ScanCommand::Scan {
        number: block,
        first,
        count,
        needed: DURABLE,
    }
}

fn scanning(respond: impl Fn(u32, &ScanContext) -> Response + 'static) -> Node {
    Node::Scans(Box::new(respond))
}

fn answering(answer: Bytes) -> Node {
    scanning(move |count, _| Response::Scanned {
        count,
        answer: answer.clone(),
    })
}

#[test]
fn partial_answers_are_continued_and_parts_are_sent_again_only_when_forgotten() {
    on_one_thread(async {
        let mut backend = Backend::over([scanning(|count, context| match (count, context.known_count) {
            (56, 1..) => Response::Refused(Refusal::ContextForgotten),
            _ => Response::Scanned {
                count: count.min(100),
                answer: context.parts.concat().into(),
            },
        })])
        .await;
        backend.send(ScanCommand::Append("program".into())).await;
        backend.send(scan(0, 256)).await;
        for (block, count, parts) in [(0, 100, "program"), (100, 100, ""), (200, 56, "program")] {
            assert_eq!(backend.reply().await, Some((block, count, Some(parts.into()))));
        }
        backend.send(ScanCommand::Append("tile".into())).await;
        backend.send(scan(256, 1)).await;
        assert_eq!(backend.reply().await, Some((256, 1, Some("tile".into()))));
    });
}

#[test]
fn all_nodes_work_and_a_silent_one_is_asked_only_once() {
    on_one_thread(async {
        let mut backend = Backend::over([Node::Hangs, answering("a".into()), answering("b".into())]).await;
        let mut answers = std::collections::BTreeSet::new();
        for block in (0..12).map(|run| 256 * run) {
            backend.send(scan(block, 256)).await;
            let (first_block, count, answer) = backend.reply().await.unwrap();
            assert_eq!((first_block, count), (block, 256));
            answers.insert(answer.unwrap());
        }
        assert_eq!((answers.len(), backend.copies[0].scan_link.requests_count()), (2, 1));
    });
}

#[test]
fn pages_are_declined_when_nodes_are_busy_old_or_wrong() {
    on_one_thread(async {
        let busy = scanning(|_, _| Response::Refused(Refusal::ScanBusy));
        let wrong = scanning(|count, _| Response::Scanned {
            count: count + 1,
            answer: Bytes::new(),
        });
        let mut backend = Backend::over([busy, wrong, Node::Closes]).await;
        backend.send(scan(7, 30)).await;
        assert_eq!(backend.reply().await, Some((7, 30, None)));
        let old = &backend.copies[2];
        assert!(old.link.is_connected() && !old.scan_link.takes_requests());
    });
}

#[test]
fn a_backend_that_exceeds_a_limit_loses_its_connection() {
    on_one_thread(async {
        let part = ScanCommand::Append(vec![0; CONTEXT_BYTES_MAX / 2 + 1].into());
        let ranges = [scan(0, 0), scan(0, SCAN_PAGES_MAX + 1), scan(u32::MAX, 1)].map(|command| (command, 1));
        for (command, times) in ranges
            .into_iter()
            .chain([(part, 2), (scan(0, 1), SCAN_COMMANDS_MAX + 1)])
        {
            let mut backend = Backend::over([Node::Hangs]).await;
            backend
                .stream
                .write_all(&encode_fed(&command).repeat(times))
                .await
                .unwrap();
            assert_eq!(backend.reply().await, None);
        }
    });
}

#[test]
fn a_backend_that_takes_no_replies_gives_its_memory_back() {
    on_one_thread(async {
        let mut backend = Backend::over([answering(vec![0; ANSWER_BYTES_MAX].into())]).await;
        let _others = backend
            .relay
            .memory
            .reserve(crate::config::SCAN_MEMORY_BYTES_MAX / 2 - ANSWER_BYTES_MAX / 2);
        backend.send(scan(0, 1)).await;
        let released = async {
            for is_scarce in [true, false] {
                while backend.relay.memory.is_scarce() != is_scarce {
                    sleep(Duration::from_millis(10)).await;
                }
                assert_eq!(backend.relay.request_slots.available_permits(), SCAN_REQUESTS_MAX);
            }
        };
        tokio::time::timeout(Duration::from_secs(60), released).await.unwrap();
        assert_eq!(backend.reply().await, None);
    });
}
