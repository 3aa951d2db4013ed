import { expect, test } from "bun:test";
import { createServer, type Server } from "node:net";
import { connectTcp } from "./tcp-connection.ts";

async function listening(server: Server): Promise<number> {
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const address = server.address();
  return typeof address === "object" && address !== null ? address.port : 0;
}

test("a megabyte is echoed back in full after a half-close", async () => {
  const server = createServer({ allowHalfOpen: true }, (socket) => socket.pipe(socket));
  const port = await listening(server);
  // Nothing listens on the first address.
  const session = await connectTcp(["127.0.0.2", "127.0.0.1"], port);
  const sent = new Uint8Array(1_000_000).map((_, index) => index % 251);
  const writing = session.write(sent).then(() => session.closeInput());
  const pieces: Uint8Array[] = [];
  for await (const { data } of session.output) pieces.push(data);
  await writing;
  expect(Buffer.concat(pieces).equals(sent)).toBe(true);
  expect(await session.exitCode).toBe(0);
  server.close();
});

test("connecting to a closed port rejects with an error", async () => {
  const server = createServer();
  const port = await listening(server);
  await new Promise((resolve) => server.close(resolve));
  await expect(connectTcp(["127.0.0.1"], port)).rejects.toThrow(/refused|connect/i);
});
