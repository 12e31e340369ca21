//! Frames inside one raw DEFLATE stream, for connections between regions.
//!
//! The stream lasts as long as its connection, so a short frame is compressed against the ones before it.

use std::io;

use bytes::{Buf, BytesMut};
use miniz_oxide::deflate::core::{CompressorOxide, TDEFLFlush, TDEFLStatus, compress_to_output};
use miniz_oxide::inflate::stream::{InflateState, inflate};
use miniz_oxide::{DataFormat, MZError, MZFlush, MZStatus};
use wire_format::frame::{FRAME_BYTES_MAX, Frame, take_frame};

/// The fastest level. Higher ones take twice the CPU time or more.
const LEVEL: u8 = 1;
/// The bytes that are decompressed before the next frame's length is checked again.
const STEP_BYTES: usize = 32 << 10;

/// The sending end.
pub struct Compressor(Box<CompressorOxide>);

impl Default for Compressor {
    fn default() -> Compressor {
        let mut state = Box::<CompressorOxide>::default();
        state.set_format_and_level(DataFormat::Raw, LEVEL);
        Compressor(state)
    }
}

impl Compressor {
    /// Returns the next piece of the stream, from which the receiver can restore all of `bytes`.
    pub fn compress(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut piece = Vec::new();
        let outcome = compress_to_output(&mut self.0, bytes, TDEFLFlush::Sync, |output| {
            piece.extend_from_slice(output);
            true
        });
        assert_eq!(outcome, (TDEFLStatus::Okay, bytes.len()), "the output takes everything");
        piece
    }
}

/// The receiving end. It holds at most one frame and one step, however well the input is compressed.
pub struct Decompressor {
    state: Box<InflateState>,
    step: Vec<u8>,
    frames: BytesMut,
}

impl Default for Decompressor {
    fn default() -> Decompressor {
        Decompressor {
            state: InflateState::new_boxed(DataFormat::Raw),
            step: vec![0; STEP_BYTES],
            frames: BytesMut::new(),
        }
    }
}

impl Decompressor {
    /// Consumes `input` until a frame is whole. `None` means that more input is needed.
    pub fn take_frame(&mut self, input: &mut BytesMut) -> io::Result<Option<Frame>> {
        loop {
            if let Some(frame) = take_frame(&mut self.frames, FRAME_BYTES_MAX).map_err(io::Error::other)? {
                return Ok(Some(frame));
            }
            let result = inflate(&mut self.state, input, &mut self.step, MZFlush::None);
            if !matches!(result.status, Ok(MZStatus::Ok) | Err(MZError::Buf)) {
                return Err(io::Error::other("the compressed stream is malformed"));
            }
            if (result.bytes_consumed, result.bytes_written) == (0, 0) {
                return Ok(None);
            }
            input.advance(result.bytes_consumed);
            self.frames.extend_from_slice(&self.step[..result.bytes_written]);
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use wire_format::frame::{decode_fed, encode_fed};

    use super::*;

    fn noise(length: u32) -> Bytes {
        (0..length)
            .map(|at| crc32c::crc32c(&at.wrapping_pow(3).to_le_bytes()) as u8)
            .collect()
    }

    #[test]
    fn each_frame_arrives_with_its_own_piece_however_that_is_split() {
        for read_bytes in [7, 1460, usize::MAX] {
            let (mut sender, mut receiver) = (Compressor::default(), Decompressor::default());
            let zeros = |length| Bytes::from(vec![0; length]);
            for message in [
                zeros(STEP_BYTES - 15),
                noise(1),
                noise(200_000),
                zeros(1 << 20),
                noise(0),
            ] {
                let (mut input, mut arrived) = (BytesMut::new(), Vec::new());
                for read in sender.compress(&encode_fed(&message)).chunks(read_bytes) {
                    input.extend_from_slice(read);
                    while let Some(frame) = receiver.take_frame(&mut input).unwrap() {
                        arrived.push(decode_fed::<Bytes>(frame).unwrap());
                    }
                }
                assert!(arrived == [message]);
            }
        }
    }

    #[test]
    fn a_frame_is_compressed_against_earlier_ones() {
        let mut sender = Compressor::default();
        let [first, second] = [(); 2].map(|()| sender.compress(&noise(2000)).len());
        assert!(10 * second < first, "{first}, {second}");
    }

    #[test]
    fn an_oversized_frame_is_refused_before_it_is_decompressed() {
        let mut input = BytesMut::from(&Compressor::default().compress(&vec![0xFF; 1 << 20])[..]);
        let mut receiver = Decompressor::default();
        assert!(receiver.take_frame(&mut input).is_err());
        assert!(receiver.frames.len() <= STEP_BYTES);
    }
}
