//! How messages become bytes and back: as prost does it, in a buffer that has space for the whole message.
//!
//! A buffer that grows with a long message copies what is in it several times. Buffers start small, because most calls are
//! short and most streams are idle.

use prost::Message;
use std::marker::PhantomData;
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, EncodeBuf, Encoder};
use tonic_prost::ProstDecoder;

/// The first size of a buffer. tonic's is 8 KiB.
const BUFFER_BYTES: usize = 128;

/// Bytes of ready messages that a stream sends together, as in tonic.
const YIELD_BYTES: usize = 32 << 10;

/// The codec of all services.
#[derive(Debug)]
pub struct Whole<T, U>(PhantomData<(T, U)>);

/// Its encoding half.
#[derive(Debug)]
pub struct WholeEncoder<T>(PhantomData<T>);

impl<T, U> Default for Whole<T, U> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T, U> Codec for Whole<T, U>
where
    T: Message + Send + 'static,
    U: Message + Default + Send + 'static,
{
    type Encode = T;
    type Decode = U;
    type Encoder = WholeEncoder<T>;
    type Decoder = ProstDecoder<U>;

    fn encoder(&mut self) -> Self::Encoder {
        WholeEncoder(PhantomData)
    }

    fn decoder(&mut self) -> Self::Decoder {
        ProstDecoder::new(BufferSettings::new(BUFFER_BYTES, YIELD_BYTES))
    }
}

impl<T: Message> Encoder for WholeEncoder<T> {
    type Item = T;
    type Error = Status;

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_BYTES, YIELD_BYTES)
    }

    fn encode(&mut self, message: T, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.reserve(message.encoded_len());
        message.encode(buffer).map_err(|error| Status::internal(error.to_string()))
    }
}
