// The PouchDB side of `ebla-bench replicas`: node measure.mjs PROJECT ROWS WRITES SAMPLES VALUE_BYTES
// PROJECT has the packages. Server and clients are two processes with LevelDB in the working directory.
// Prints the milliseconds of a first sync and of a push, and the p50 and p99 of a live write.

import { fork } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createRequire } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';

const [script, project, ...numbers] = process.argv.slice(1);
const [rows, writes, samples, valueBytes] = numbers.map(Number);
const load = createRequire(`${project}/`);
const PouchDB = load('pouchdb');

/** Faster than the default of 100. */
const BATCH = 1000;

/** @param {number} number */
function doc(number) {
  return { _id: `user/${String(number).padStart(11, '0')}`, value: randomBytes(valueBytes / 2).toString('hex') };
}

/**
 * Fills a database, and times its replication.
 * @param {string} from
 * @param {string} to
 * @param {number} count
 */
async function replicate(from, to, count) {
  const [source, target] = [new PouchDB(from), new PouchDB(to)];
  for (let first = 0; first < count; first += BATCH) {
    await source.bulkDocs(Array.from({ length: Math.min(BATCH, count - first) }, (_, at) => doc(first + at)));
  }
  await target.info();
  const began = performance.now();
  const { docs_written: written } = await PouchDB.replicate(source, target, { batch_size: BATCH });
  if (written !== count) throw new Error(`PouchDB replicated ${written} of ${count} documents`);
  return performance.now() - began;
}

/** @param {string} remote */
async function live(remote) {
  await new PouchDB(remote).info();
  const [writer, reader] = [new PouchDB('writer'), new PouchDB('reader')];
  for (const replica of [writer, reader]) replica.sync(remote, { live: true });
  const changes = reader.changes({ live: true });
  const times = [];
  for (let number = 0; number <= samples; number++) {
    const [written, began] = [doc(number), performance.now()];
    await Promise.all([once(changes, 'change'), writer.put(written)]);
    await reader.get(written._id);
    times.push(performance.now() - began);
    await sleep(50);
  }
  const sorted = times.slice(1).sort((a, b) => a - b);
  return [0.5, 0.99].map((share) => sorted[Math.floor(share * (samples - 1))]);
}

if (process.send) {
  const app = load('express-pouchdb')(PouchDB, { mode: 'minimumForPouchDB' });
  const server = app.listen(0, '127.0.0.1', () => process.send?.(server.address().port));
  process.on('disconnect', () => process.exit());
} else {
  const [port] = await once(fork(script, [project]), 'message');
  const url = `http://127.0.0.1:${port}`;
  const pulled = await replicate(`${url}/first`, 'pulled', rows);
  const pushed = await replicate('outbox', `${url}/push`, writes);
  console.log(JSON.stringify([pulled, pushed, ...(await live(`${url}/live`))]));
  process.exit();
}
