import { expect, test } from "bun:test";
import { connect } from "node:net";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { runCli } from "../run-cli.ts";

/** Sends `word` and returns everything received until the peer closes the connection. */
function ask(port: number, word: string): Promise<string> {
  return new Promise((resolve, reject) => {
    let received = "";
    const socket = connect({ host: "127.0.0.1", port, allowHalfOpen: true });
    socket.on("data", (data) => (received += String(data)));
    socket.once("end", () => resolve(received));
    socket.once("error", reject);
    socket.end(word);
  });
}

test("local ports are forwarded to replicas on any node until the command is interrupted", async () => {
  const node = await createMemoryNode({ nodes: 3, images: ["nginx"] });
  try {
    await node.muster("run nginx --name web --replicas 3 --wait");
    const interruption = new AbortController();
    let [out, errors] = ["", ""];
    const console = {
      write: async (data: string | Uint8Array) => void (out += String(data)),
      writeError: async (data: string | Uint8Array) => void (errors += String(data)),
      input: async function* () {},
      interrupted: interruption.signal,
      terminal: undefined,
    };
    const context = { env: { MUSTER_SOCKET: node.socketPath }, exitCode: 0, console };
    const ports = (): readonly number[] =>
      [...out.matchAll(/^127\.0\.0\.1:(\d+) forwards to port \d+ of default\/web\/2$/gm)].map(([, port]) =>
        Number(port),
      );
    const running = runCli(["port-forward", "web/2", ":80", ":443"], context);
    await waitFor("both ports are forwarded", async () => (ports().length === 2 ? true : undefined));
    const [http = 0, https = 0] = ports();
    expect(await Promise.all([ask(http, "one"), ask(https, "two"), ask(http, "three")])).toEqual([
      "port 80\none",
      "port 443\ntwo",
      "port 80\nthree",
    ]);
    await node.muster("scale web 1 --wait");
    await ask(http, "gone").catch(() => {});
    const refusal = "port 80: default/web has no running replica 2";
    await waitFor("a connection is refused", async () => errors.includes(refusal) || undefined);
    interruption.abort();
    expect(await running).toBe(0);
    await expect(ask(http, "late")).rejects.toThrow();
  } finally {
    await node.close();
  }
});

test("malformed ports and unknown deployments or replicas are rejected immediately", async () => {
  const node = await createMemoryNode({ images: ["nginx"] });
  try {
    for (const words of [
      "port-forward web",
      "port-forward web 80:",
      "port-forward web 1:99999",
      "port-forward web x",
    ])
      expect((await node.muster(words)).code).toBe(2);
    expect(await node.muster("port-forward web 8080:80")).toMatchObject({ code: 1 });
    await node.muster("run nginx --name web --wait");
    const { code, errors } = await node.muster("port-forward web/1 :80");
    expect([code, errors]).toEqual([1, expect.stringContaining("default/web has no replica 1\n")]);
  } finally {
    await node.close();
  }
});
