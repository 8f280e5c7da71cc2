// The public interoperability cases of gRPC with @grpc/grpc-js as the client; what is asked and
// how is in ../test_interop.py. Usage: node test_interop.js   (CHRONOS_BIN names the build)
const { execFileSync, spawn } = require('child_process');
const fs = require('fs');
const os = require('os');
const path = require('path');
const grpc = require('@grpc/grpc-js');

const bin = process.env.CHRONOS_BIN || path.join(__dirname, '../../../../build/release/chronos');
const program = path.join(path.dirname(path.resolve(bin)), 'tests/interop_server');
const LONG_MS = 120000; // after this an answer is missing, not late
const same = (b) => b;
let client;
let failed = 0;

const name = (method) => '/grpc.testing.TestService/' + method;
const deadline = (ms) => ({ deadline: Date.now() + ms });
function sizes(numbers, payload = 0) {
  const b = Buffer.alloc(2 + 4 * numbers.length + payload);
  b[1] = numbers.length;
  numbers.forEach((n, i) => b.writeUInt32BE(n, 2 + 4 * i));
  return b;
}
const status = (code, text) => Buffer.concat([Buffer.from([1, code]), Buffer.from(text)]);

function unary(request, method = 'Unary', options = deadline(LONG_MS)) {
  return new Promise((resolve) => {
    client.makeUnaryRequest(name(method), same, same, request, new grpc.Metadata(), options,
      (error, reply) => resolve(error ? [error.code, error.details] : reply.length));
  });
}

function collect(call) {
  return new Promise((resolve) => {
    const got = [];
    let trailer;
    call.on('data', (m) => got.push(m.length));
    call.on('error', () => {});
    call.on('status', (s) => {
      trailer = s.metadata.get('echo-bin')[0];
      resolve({ got, code: s.code, details: s.details, trailer });
    });
  });
}

function check(what, got, want) {
  const ok = JSON.stringify(got) === JSON.stringify(want);
  console.log(`${ok ? 'ok' : 'FAILED'} ${what}${ok ? '' : ': ' + JSON.stringify(got).slice(0, 300)}`);
  failed += ok ? 0 : 1;
}

async function run() {
  check('empty_unary', await unary(Buffer.alloc(0)), 0);
  check('large_unary', await unary(sizes([314159], 271822)), 314159);
  const given = new Promise((resolve) => {
    const call = client.makeClientStreamRequest(name('Input'), same, same, new grpc.Metadata(),
      deadline(LONG_MS), (error, reply) => resolve(error ? error.code : reply.length));
    [27182, 8, 1828, 45904].forEach((n) => call.write(Buffer.alloc(n)));
    call.end();
  });
  check('client_streaming', await given, 74922);
  const output = await collect(client.makeServerStreamRequest(name('Output'), same, same,
    sizes([31415, 9, 2653, 58979]), new grpc.Metadata(), deadline(LONG_MS)));
  check('server_streaming', output.got, [31415, 9, 2653, 58979]);
  const metadata = new grpc.Metadata();
  metadata.set('echo-bin', Buffer.from([0xab, 0xab, 0]));
  const duplex = (options = deadline(LONG_MS)) =>
    client.makeBidiStreamRequest(name('Duplex'), same, same, metadata, options);
  let call = duplex();
  const pairs = [[31415, 27182], [9, 8], [2653, 1828], [58979, 45904]];
  let next = 0;
  const send = () => (next < pairs.length
    ? call.write(sizes([pairs[next][0]], pairs[next++][1])) : call.end());
  call.on('data', send);
  send();
  let end = await collect(call);
  check('ping_pong', end.got, pairs.map((p) => p[0]));
  check('custom_metadata', end.trailer, Buffer.from([0xab, 0xab, 0]));
  call = duplex();
  call.end();
  end = await collect(call);
  check('empty_stream', [end.got, end.code], [[], 0]);
  const special = '\t\ntest with whitespace\r\nand Unicode BMP \u263a and non-BMP \u{1f608}\t\n';
  check('special_status_message', await unary(status(2, special)), [2, special]);
  call = duplex();
  call.write(status(2, 'test status message'));
  end = await collect(call);
  check('status_code_and_message', [end.code, end.details], [2, 'test status message']);
  check('unimplemented_method', (await unary(Buffer.alloc(0), 'No'))[0], 12);
  check('timeout_on_sleeping_server', (await unary(Buffer.alloc(0), 'Silent', deadline(50)))[0], 4);
  call = duplex();
  call.write(sizes([31415]));
  call.once('data', () => call.cancel());
  check('cancel_after_first_response', (await collect(call)).code, 1);
}

// A certificate for localhost that signed itself: the files of it and of its key.
function certificate(directory) {
  const files = ['cert.pem', 'key.pem'].map((file) => path.join(directory, file));
  execFileSync('openssl', ['req', '-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256',
    '-nodes', '-days', '2', '-subj', '/CN=localhost', '-addext', 'subjectAltName=DNS:localhost',
    '-out', files[0], '-keyout', files[1]], { stdio: 'ignore' });
  return files;
}

async function runWith(what, files, credentials) {
  const server = spawn(program, files, { stdio: ['ignore', 'pipe', 'inherit'] });
  const port = await new Promise((resolve, reject) => {
    server.stdout.once('data', resolve);
    server.once('close', () => reject(new Error(`${program} has ended`)));
  });
  console.log(`# ${what}`);
  client = new grpc.Client(`localhost:${port.toString().trim()}`, credentials);
  try {
    await run();
  } finally {
    client.close();
    server.kill();
  }
}

async function main() {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'chronos-interop-'));
  try {
    const files = certificate(directory);
    await runWith('plain', [], grpc.credentials.createInsecure());
    await runWith('TLS', files, grpc.credentials.createSsl(fs.readFileSync(files[0])));
  } finally {
    fs.rmSync(directory, { recursive: true });
  }
  process.exitCode = failed ? 1 : 0;
}

main();
