"""Seeded connections that block, subscribe, pipeline and disconnect.

Each pushed element is delivered once, or is still in its list. Each subscription gets its messages once and in order.
"""

import fnmatch
import random
import re
import socket

from .ports import connect, send

QUEUES = ["{q}a", "{q}b", "{q}c"]
TOPICS = ["news", "notes", "other", "n*", "*s"]
# A moved element counts in this list, and not as delivered.
MOVED = "{q}moved"
POPS = [
    "blpop {0} {1} 0",
    "brpop {0} 0.001",
    "blmpop 0 2 {0} {1} left count 2",
    "lpop {0} 2",
    "incr n\nbrpop {0} {1} 0",
    "hello 3\nsubscribe pushed\nblpop {0} 0",
    "multi\nrpop {0}\nblpop {1} 0\nexec",
    "eval \"return redis.call('lpop', KEYS[1])\" 1 {0}",
]


def elements(replies):
    return [int(number) for number in re.findall(rb"<(\d+)>", replies)]


class Connection:
    """It keeps all that it has received."""

    def __init__(self, address, protocol=2):
        self.link, self.received, self.pings = send(address, b"hello %d\n" % protocol), bytearray(), 0
        self.link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def send(self, *lines):
        self.link.sendall("".join(f"{line}\n" for line in lines).encode())

    def hears(self, text):
        """Reads until this text has come. False if the connection ends first."""
        while text.encode() not in self.received:
            try:
                more = self.link.recv(1 << 20)
            except ConnectionResetError:
                more = b""
            if not more:
                return False
            self.received += more
        return True

    def call(self, *lines):
        self.pings += 1
        self.send(*lines, f"ping #{self.pings}#")
        assert self.hears(f"#{self.pings}#") and b"\n-" not in self.received, self.received[-500:]
        return self

    def rest(self):
        """Reads until the server closes the connection."""
        assert not self.hears("never sent")
        self.link.close()
        return self.received


class Subscriber(Connection):
    def __init__(self, address, protocol):
        super().__init__(address, protocol)
        self.topics = set()
        self.expected = {topic: [] for topic in TOPICS}

    def check(self):
        for topic, messages in self.expected.items():
            encoded = ["".join(f"${len(word)}\r\n{word}\r\n" for word in words) for words in messages]
            assert all(map(self.hears, encoded)), f"a subscriber of {topic} was disconnected"
            places = [self.received.index(message.encode()) for message in encoded]
            assert places == sorted(places)
        self.call()
        assert len(elements(self.received)) == sum(map(len, self.expected.values()))


class Run:
    """With `races`, a push does not wait until the server has seen a disconnect. Redis can then lose the element."""

    def __init__(self, address, seed, *, races):
        self.address, self.random, self.races = address, random.Random(seed), races
        self.client, self.producer = connect(address), Connection(address)
        self.workers, self.mover = [self.connect() for _ in range(4)], self.connect()
        self.subscribers = [self.connect(Subscriber) for _ in range(3)]
        self.gone, self.keys, self.pushed, self.published = [], [*QUEUES, MOVED], 0, 0
        self.client.flushall()

    def connect(self, kind=Connection):
        return kind(self.address, self.random.choice([2, 3]))

    def produce(self, lines):
        self.producer.call(*self.random.choice([lines, ["multi", *lines, "exec"]]))

    def push(self, keys=QUEUES):
        first, self.pushed = self.pushed, self.pushed + self.random.randint(1, 3)
        pushes = [f"rpush {self.random.choice(keys)} <{number}>" for number in range(first, self.pushed)]
        self.produce([*pushes, "publish pushed 1"])

    def pop(self):
        pops = self.random.choices(POPS, k=self.random.randint(1, 4))
        self.random.choice(self.workers).send(*(pop.format(*self.random.sample(QUEUES, 2)) for pop in pops))

    def move(self):
        self.mover.send(f"blmove {self.random.choice(QUEUES)} {MOVED} left right 0")

    def leave(self, worker):
        """The server sees a disconnect, and the test still sees what the server has sent."""
        worker.link.shutdown(socket.SHUT_WR)
        self.gone.append(worker)
        if not self.races:
            worker.hears("never sent")

    def disconnect(self):
        self.leave(self.workers.pop(self.random.randrange(len(self.workers))))
        self.workers.append(self.connect())
        self.push()

    def vanish(self):
        """A worker closes its socket before its list gets an element."""
        worker, key = self.connect().call(), f"{{q}}{len(self.keys)}"
        self.keys.append(key)
        worker.send(f"blpop {key} 0")
        for _ in range(self.random.randrange(4)):
            self.producer.call(f"lpop {key}")
        if self.races:
            worker.link.close()
        else:
            self.leave(worker)
        self.push([key])

    def subscribe(self):
        subscriber, topic = self.random.choice(self.subscribers), self.random.choice(TOPICS)
        subscriber.check()
        subscriber.call(f"{'p' * ('*' in topic)}{'un' * (topic in subscriber.topics)}subscribe {topic}")
        subscriber.topics ^= {topic}

    def publish(self):
        lines = self.random.choice([[], ["incr n"]])
        for channel in self.random.choices(TOPICS[:3], k=self.random.randint(1, 3)):
            self.published += 1
            lines.append(f"publish {channel} <{self.published}>")
            for subscriber in self.subscribers:
                for topic in subscriber.topics:
                    if fnmatch.fnmatch(channel, topic):
                        head = ["pmessage", topic] if "*" in topic else ["message"]
                        subscriber.expected[topic].append([*head, channel, f"<{self.published}>"])
        self.produce(lines)

    def replace_subscriber(self):
        subscriber = self.subscribers.pop(0)
        subscriber.check()
        subscriber.link.close()
        self.subscribers.append(self.connect(Subscriber))

    def play(self, steps):
        """Gives the delivered elements."""
        weights = {self.push: 3, self.pop: 8, self.move: 1, self.disconnect: 2, self.vanish: 2}
        weights |= {self.subscribe: 4, self.publish: 4, self.replace_subscriber: 1}
        for step in self.random.choices(list(weights), list(weights.values()), k=steps):
            step()
        for subscriber in self.subscribers:
            subscriber.check()
            subscriber.link.close()
        for worker in self.workers:
            self.leave(worker)
        self.mover.link.shutdown(socket.SHUT_WR)
        self.mover.rest()
        return [element for worker in self.gone for element in elements(worker.rest())]

    def stored(self):
        return [element for key in self.keys for element in elements(b"".join(self.client.lrange(key, 0, -1)))]
