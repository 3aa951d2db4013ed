/**
 * Adapts a TCP connection to `ExecSession`: received data is the output, the input is sent, and closing is
 * the exit.
 */
import { Socket } from "node:net";
import type { ExecSession } from "../../model/container/exec.ts";

const connectTimeoutMs = 5_000;

/** Connects to the first address that accepts. Rejects with the error of the last one. */
export async function connectTcp(addresses: readonly string[], port: number): Promise<ExecSession> {
  let failure: unknown = new Error("the peer has no known address to connect to");
  for (const host of addresses) {
    try {
      return sessionOver(await connected(host, port));
    } catch (error) {
      failure = error;
    }
  }
  throw failure;
}

/** Takes over the descriptor of a connected socket. */
export async function adoptTcp(fd: number): Promise<ExecSession> {
  return sessionOver(await connected("127.0.0.1", 0, fd));
}

function connected(host: string, port: number, fd?: number): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket = new Socket({ allowHalfOpen: true });
    const refuse = (error: Error): void => {
      socket.destroy();
      reject(error);
    };
    socket.setTimeout(connectTimeoutMs, () =>
      refuse(new Error(`the connection to ${host}, port ${port}, timed out`)),
    );
    socket.once("error", refuse);
    socket.once("connect", () => {
      socket.setTimeout(0);
      socket.off("error", refuse);
      resolve(socket);
    });
    socket.connect({ host, port, ...(fd !== undefined && { fd }) });
  });
}

/** Wraps a connected socket, whether outgoing or accepted. */
function sessionOver(socket: Socket): ExecSession {
  const end = Promise.withResolvers<number>();
  // Treat a reset like a normal close. Readers and writers notice it themselves.
  socket.on("error", () => socket.destroy());
  socket.once("close", () => end.resolve(0));
  const output = async function* () {
    try {
      for await (const data of socket.iterator({ destroyOnReturn: false }))
        yield { stream: "stdout" as const, data: new Uint8Array(data) };
    } catch {
      // A broken connection ends the output.
    }
    end.resolve(0);
  };
  return {
    output: output(),
    write: (data) =>
      new Promise((resolve, reject) => {
        socket.write(data, (error) => (error ? reject(error) : resolve()));
      }),
    closeInput: async () => void socket.end(),
    resize: () => {},
    kill: () => void socket.destroy(),
    exitCode: end.promise,
  };
}
