//! Questions of InfluxDB clients before they write: is the server there, does it work, and which version has
//! it? `series.rs` takes their points.

use super::pages::Pages;
use crate::operations::series::InfluxHealth;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};

/// The first release of InfluxDB that took points at the same two addresses as this server. Some clients
/// choose one of them by it.
const VERSION: &str = "1.8.0";

/// The server is there.
pub fn ping() -> Response {
    (StatusCode::NO_CONTENT, [("x-influxdb-version", VERSION)]).into_response()
}

/// Whether the server does its work.
pub fn health(pages: &Pages) -> (StatusCode, InfluxHealth) {
    let (code, status, message) = if pages.is_ready() {
        (StatusCode::OK, "pass", "ready for queries and writes")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "fail", "the server is not ready: try again")
    };
    (code, InfluxHealth { name: "influxdb", message, status, checks: Vec::new(), version: VERSION })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_learns_the_version_and_whether_the_server_works() {
        let told = ping();
        assert_eq!(told.status(), StatusCode::NO_CONTENT);
        assert_eq!(told.headers()["x-influxdb-version"], VERSION);
        let pages = Pages::default();
        assert_eq!(health(&pages).0, StatusCode::SERVICE_UNAVAILABLE);
        pages.set_ready(true);
        assert_eq!(health(&pages).0, StatusCode::OK);
    }
}
