// The scenario of README.md with @grpc/grpc-js: node client.js HOST:PORT [CA CERT KEY]
const fs = require('fs');
const grpc = require('@grpc/grpc-js');

const KV = '/etcdserverpb.KV/';
const WATCH = '/etcdserverpb.Watch/Watch';
const LEASE = '/etcdserverpb.Lease/';

function varint(n) {
  const out = [];
  for (; n > 127; n = Math.floor(n / 128)) out.push((n % 128) | 128);
  return Buffer.from([...out, n]);
}
const text = (number, data) =>
  Buffer.concat([varint((number << 3) | 2), varint(Buffer.byteLength(data)), Buffer.from(data)]);
const integer = (number, value) => Buffer.concat([varint(number << 3), varint(value)]);
const same = (bytes) => bytes;

const [address, ...files] = process.argv.slice(2);
const [ca, cert, key] = files.map((name) => fs.readFileSync(name));
// Node.js rejects an IP address as the SNI name, so this sends a placeholder and still verifies the address.
const checkServerIdentity = (_, peer) => require('node:tls').checkServerIdentity(address.split(':')[0], peer);
const credentials = ca
  ? grpc.credentials.createSsl(ca, key, cert, { checkServerIdentity })
  : grpc.credentials.createInsecure();
const client = new grpc.Client(address, credentials, {
  ...(ca && { 'grpc.ssl_target_name_override': 'localhost' }),
  'grpc.max_receive_message_length': -1,
  'grpc.max_send_message_length': -1,
});

// The answer and how it ended.
function unary(method, request) {
  return new Promise((resolve) => {
    client.makeUnaryRequest(method, same, same, request, (error, answer) =>
      resolve([answer, error ? `${error.code} ${error.details}` : '0']));
  });
}
const put = async (name, size) =>
  (await unary(`${KV}Put`, Buffer.concat([text(1, name), text(2, 'v'.repeat(size))])))[1];

// Counts messages; `until(n)` waits for so many, `rest` for the end.
function follow(call) {
  const state = { count: 0, size: 0, waiting: [] };
  const tell = () => {
    state.waiting = state.waiting.filter(([n, done]) => (state.count >= n ? done() : true));
  };
  call.on('data', (message) => {
    state.count += 1;
    state.size += message.length;
    tell();
  });
  call.on('error', () => {});
  const end = new Promise((resolve) => call.on('status', (status) => resolve(status.code)));
  return {
    until: (n) => new Promise((done) => { state.waiting.push([n, done]); tell(); }),
    end,
    size: () => state.size,
    rest: async (seen = 0) => {
      const code = await end;
      return `${state.count - seen} messages, ends with ${code}`;
    },
  };
}
const bidi = (path, options = {}) => client.makeBidiStreamRequest(path, same, same, new grpc.Metadata(), options);

async function main() {
  const everything = Buffer.concat([text(1, 'big'), text(2, 'bih')]);
  for (let n = 0; n < 6; n += 1) console.log(`put of 1 MB: ${await put(`big${n}`, 1000000)}`);
  const [answer, status] = await unary(`${KV}Range`, everything);
  console.log(`list: ${status}, ${Math.floor(answer.length / 1000000)} MB`);
  console.log(`put of 1.8 MB: ${await put('x', 1800000)}`);
  console.log(`put of 3 MB: ${await put('x', 3000000)}`);
  console.log(`unknown method: ${(await unary(`${KV}Nothing`, Buffer.alloc(0)))[1]}`);

  let call = bidi(WATCH, { deadline: Date.now() + 500 });
  call.write(text(1, text(1, 'w')));
  // Client and server both watch the time: either may be the first to end it.
  console.log(`watch with a deadline: ${(await follow(call).rest()).split(',')[0]}`);

  call = bidi(WATCH);
  call.write(text(1, text(1, 'w')));
  let seen = follow(call);
  await seen.until(1);
  call.cancel();
  console.log(`cancelled watch: ${await seen.rest(1)}`);

  for (let n = 0; n < 20; n += 1) {
    client.makeUnaryRequest(`${KV}Range`, same, same, everything, () => {}).cancel();
  }
  console.log(`put after cancelled downloads: ${await put('x', 1)}`);

  call = bidi(WATCH);
  call.write(text(1, text(1, 'h')));
  call.end();
  seen = follow(call);
  await seen.until(1);
  await put('h', 1);
  await seen.until(2);
  call.cancel();
  console.log(`event after half-closing: came, then ${await seen.rest(2)}`);

  await unary(`${LEASE}LeaseGrant`, Buffer.concat([integer(1, 600), integer(2, 77)]));
  call = bidi(`${LEASE}LeaseKeepAlive`);
  for (let n = 0; n < 3; n += 1) call.write(integer(1, 77));
  call.end();
  console.log(`half-closed keep-alive: ${await follow(call).rest()}`);
  await unary(`${LEASE}LeaseRevoke`, integer(1, 77));

  const snapshot = follow(client.makeServerStreamRequest('/etcdserverpb.Maintenance/Snapshot', same, same, Buffer.alloc(0)));
  const code = await snapshot.end;
  console.log(`snapshot: ${code}, ${snapshot.size() > 6000000 ? 'more' : 'less'} than 6 MB`);

  const calls = Array.from({ length: 200 }, (_, n) => put(`k${n}`, 1));
  console.log(`200 calls at once: ${(await Promise.all(calls)).filter((end) => end === '0').length} answered`);
  client.close();
}
main();
