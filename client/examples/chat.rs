//! A chat in one room: every line that is typed reaches everybody else, and all see who comes and goes. Run it in
//! several terminals, each with a name: `chat NAME [ENDPOINTS]`. Wants a cluster (`ebla dev`) and its address, by
//! default 127.0.0.1:7400, as the second argument or in EBLA_ENDPOINTS.

use ebla_client::{Client, Error, RoomMember, RoomSubscription, RoomUpdate};
use tokio::sync::mpsc;

/// Everybody is in here.
const ROOM: &str = "chat";

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let name = std::env::args().nth(1).ok_or("usage: chat NAME [ENDPOINTS]")?;
    let client = Client::builder().endpoints(endpoints()).connect().await?;
    let mut subscriber = client.subscriber().await?;
    // A member chooses its state. With access tokens, `from` is a name that it cannot choose.
    subscriber.subscribe([RoomSubscription::room(ROOM).state(name.clone()).presence()]).await?;
    println!("here: {}. Type, and end with Ctrl-D", present(&client).await?);
    let mut lines = typed();
    let prefix = format!("{name}: ");
    loop {
        tokio::select! {
            line = lines.recv() => match line {
                Some(line) => drop(client.publish(ROOM, format!("{prefix}{line}")).await?),
                None => return Ok(()),
            },
            update = subscriber.next_update() => match update? {
                RoomUpdate::Message(said) if !said.message.starts_with(prefix.as_bytes()) => {
                    println!("{}", printable(&said.message));
                }
                RoomUpdate::Joined(member) => println!("{} has joined", name_of(&member)),
                RoomUpdate::Left(member) => println!("{} has left", name_of(&member)),
                RoomUpdate::Missed { .. } => println!("(lines may be missing) here: {}", present(&client).await?),
                _ => {}
            },
        }
    }
}

/// The names of all members.
async fn present(client: &Client) -> Result<String, Error> {
    let mut names: Vec<String> = client.members(ROOM).await?.iter().map(name_of).collect();
    names.sort();
    Ok(names.join(", "))
}

fn name_of(member: &RoomMember) -> String {
    printable(&member.state)
}

/// What others send must not control the terminal.
fn printable(text: &[u8]) -> String {
    String::from_utf8_lossy(text).replace(char::is_control, " ")
}

/// Lines of the terminal; reading one blocks, so a thread of its own does it.
fn typed() -> mpsc::Receiver<String> {
    let (to, lines) = mpsc::channel(1);
    std::thread::spawn(move || {
        let typed = std::io::stdin().lines().map_while(Result::ok);
        typed.map(|line| to.blocking_send(line)).take_while(Result::is_ok).for_each(drop);
    });
    lines
}

fn endpoints() -> Vec<String> {
    let given = std::env::args().nth(2).or_else(|| std::env::var("EBLA_ENDPOINTS").ok());
    given.as_deref().unwrap_or("127.0.0.1:7400").split(',').map(str::to_owned).collect()
}
