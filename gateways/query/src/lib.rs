//! The gRPC port of a worker: `QueryService`. Each statement runs with the token of its caller.

use ebla_client::{Error, v1};
use ebla_gateway::{Accounts, GrpcPort, Port, bearer_token};
use ebla_proto::error::ApiError;
use ebla_proto::v1::query_service_server::{QueryService, QueryServiceServer};
use ebla_sql::{Answer, Engine, Session};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use prost::Message as _;
use std::sync::Arc;
use tonic::service::Routes;
use tonic::{Request, Response, Status};

/// A request has room for the longest statement, and for parameters that fill a batch.
const REQUEST_BYTES_MAX: usize = 32 << 20;

/// Bytes after which a response ends. gRPC clients take 4 MiB by default.
const RESPONSE_BYTES: usize = 256 << 10;

/// Serves until the port is stopped.
#[must_use]
pub fn start(port: GrpcPort, engine: Arc<Engine>, accounts: Arc<Accounts>) -> Port {
    let service =
        QueryServiceServer::new(Queries { engine, accounts }).max_decoding_message_size(REQUEST_BYTES_MAX);
    port.serve("query", Routes::new(service), |_| None)
}

struct Queries {
    engine: Arc<Engine>,
    accounts: Arc<Accounts>,
}

#[tonic::async_trait]
impl QueryService for Queries {
    type QueryStream = BoxStream<'static, Result<v1::SqlResponse, Status>>;

    async fn query(&self, request: Request<v1::SqlRequest>) -> Result<Response<Self::QueryStream>, Status> {
        let client = self.accounts.of(bearer_token(request.metadata())).get().await.map_err(status)?;
        // A statement that reads no table would meet no other check.
        client.authenticate().await.map_err(status)?;
        let answer = Session::new(Arc::clone(&self.engine), client)
            .query(request.into_inner())
            .await
            .map_err(status)?;
        let columns = answer
            .columns
            .iter()
            .map(|column| v1::QueryColumn { name: column.name.clone(), r#type: column.kind.name() })
            .collect();
        Ok(Response::new(stream::try_unfold(Some((answer, columns)), next_response).map_err(status).boxed()))
    }
}

/// The answer, and its columns until they are sent. None after the summary.
type Unsent = Option<(Answer, Vec<v1::QueryColumn>)>;

async fn next_response(unsent: Unsent) -> Result<Option<(v1::SqlResponse, Unsent)>, Error> {
    let Some((mut answer, columns)) = unsent else { return Ok(None) };
    let (mut response, mut bytes) = (v1::SqlResponse { columns, ..Default::default() }, 0);
    while bytes < RESPONSE_BYTES {
        let Some(row) = answer.next_row().await? else {
            return Ok(Some((v1::SqlResponse { summary: Some(answer.summary()), ..response }, None)));
        };
        let texts = row
            .iter()
            .zip(&*answer.columns)
            .map(|(value, column)| (!value.is_null()).then(|| value.text(&column.kind).into_owned()));
        let row = v1::QueryRow { values: texts.map(|text| v1::QueryValue { text }).collect() };
        bytes += size_of_val(&row) + row.encoded_len();
        response.rows.push(row);
    }
    Ok(Some((response, Some((answer, Vec::new())))))
}

fn status(error: Error) -> Status {
    ApiError::from(error).into()
}
