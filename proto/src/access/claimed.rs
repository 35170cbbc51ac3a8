//! What a token says about itself. Nothing here is verified, so it counts only together with a call that shows the token.

use super::jwt::Jwt;
use super::secret::Secret;

/// Names the holder of a token. The name outlives the renewal of a JWT and the rotation of a secret. Keep it secret:
/// any other text is its own name.
#[must_use]
pub fn claimed_holder(token: &str) -> String {
    match (Secret::parse(token), Jwt::parse(token)) {
        (Ok(secret), _) => format!("token {}", secret.id.0),
        // A subject has no slash.
        (_, Ok(jwt)) => format!("user {}/{}", jwt.subject, jwt.issuer),
        (Err(_), Err(_)) => format!("secret {token}"),
    }
}

/// The `exp` of a JWT, in milliseconds since 1970.
#[must_use]
pub fn claimed_expiry_ms(token: &str) -> Option<u64> {
    Jwt::parse(token).ok().map(|jwt| jwt.expires_ms)
}
