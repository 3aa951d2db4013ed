// A web application behind the ingress, with long-lived streams. On shutdown it sends a goodbye on each stream.
const version = process.env.V;
const goodbyes = new Set();
let isStopping = false;

// A request that was in flight when the signal arrived may open its stream afterwards.
function atStop(goodbye) {
  if (isStopping) goodbye();
  else goodbyes.add(goodbye);
}

function events() {
  let end = () => {};
  const stream = new ReadableStream({
    start(controller) {
      const timer = setInterval(() => controller.enqueue("data: tick\n\n"), 200);
      const goodbye = () => {
        end();
        controller.enqueue("data: goodbye\n\n");
        controller.close();
      };
      end = () => {
        clearInterval(timer);
        goodbyes.delete(goodbye);
      };
      controller.enqueue("data: tick\n\n");
      atStop(goodbye);
    },
    cancel: () => end(),
  });
  return new Response(stream, { headers: { "content-type": "text/event-stream" } });
}

const server = Bun.serve({
  hostname: "::",
  port: 8080,
  idleTimeout: 120,
  async fetch(request) {
    const { pathname } = new URL(request.url);
    if (pathname === "/socket") return void server.upgrade(request, { data: {} });
    if (pathname === "/events") return events();
    const visitor = request.headers.get("x-forwarded-for");
    const headers = isStopping ? { connection: "close" } : {};
    return Response.json({ version, visitor, body: await request.text() }, { headers });
  },
  websocket: {
    open(socket) {
      socket.data.goodbye = () => socket.close(4000, "goodbye");
      atStop(socket.data.goodbye);
    },
    message: (socket, message) => void socket.send(message),
    close: (socket) => void goodbyes.delete(socket.data.goodbye),
  },
});

// Connections wait in the kernel meanwhile.
function block() {
  Bun.sleepSync(200);
  setTimeout(block, 100);
}
if (process.env.BUSY === "true") block();

// The server adds no delay: it exits as soon as all in-flight requests have a response.
process.on("SIGTERM", async () => {
  isStopping = true;
  for (const goodbye of goodbyes) goodbye();
  await server.stop();
  process.exit(0);
});
