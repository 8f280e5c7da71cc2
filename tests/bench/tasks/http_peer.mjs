// The receiver and the baseline client of http_jobs.py.
//
//   node http_peer.mjs receive CERTIFICATE KEY    prints the HTTP port and the HTTPS port, and serves them on loopback
//   node http_peer.mjs call URL CA CONNECTIONS SECONDS    prints the requests per second of a keep-alive client
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import http from 'node:http';
import https from 'node:https';

// Responds at once, except that /delay takes 100 ms and /hold never ends. /held returns the number of open /hold requests.
async function receive(certificate, key) {
  let held = 0;
  const respond = (request, response) => {
    if (request.url === '/hold') {
      held++;
      response.on('close', () => held--);
    } else if (request.url === '/delay') {
      setTimeout(() => response.end('{}'), 100);
    } else {
      response.end(request.url === '/held' ? String(held) : '{}');
    }
  };
  const servers = [http.createServer(respond), https.createServer({ cert: readFileSync(certificate), key: readFileSync(key) }, respond)];
  await Promise.all(servers.map((server) => once(server.listen({ host: '127.0.0.1', port: 0, backlog: 2048 }), 'listening')));
  console.log(servers.map((server) => server.address().port).join(' '));
}

async function call(url, ca, connections, seconds) {
  const client = url.startsWith('https:') ? https : http;
  const agent = new client.Agent({ keepAlive: true, ca: readFileSync(ca) });
  const start = performance.now();
  let count = 0;
  const repeat = async () => {
    for (; performance.now() - start < seconds * 1000; count++) {
      const [response] = await once(client.get(url, { agent }), 'response');
      await once(response.resume(), 'end');
    }
  };
  await Promise.all(Array.from({ length: Number(connections) }, repeat));
  console.log((count * 1000) / (performance.now() - start));
  agent.destroy();
}

const [command, ...args] = process.argv.slice(2);
await { receive, call }[command](...args);
