import { expect, test } from "bun:test";
import type { ExecSession } from "../../model/container/exec.ts";
import { ok } from "../../model/outcome.ts";
import { encodeFrame } from "../../api/exec-frames.ts";
import { ExecSocket } from "./exec-socket.ts";

test("empty input frames and repeated EOFs are not queued", async () => {
  const steps: string[] = [];
  const exit = Promise.withResolvers<number>();
  const session: ExecSession = {
    output: (async function* () {})(),
    exitCode: exit.promise,
    write: async (data) => void steps.push(`${data.length} bytes`),
    closeInput: async () => void steps.push("end"),
    resize() {},
    kill() {},
  };
  const peer = { send: () => 1, close() {} };
  const socket = new ExecSocket(async () => ok(session));
  const ended = socket.message(peer, "{}");
  await socket.started;
  for (const length of [0, 0, 3, 0])
    await socket.message(peer, encodeFrame({ kind: "stdin", data: new Uint8Array(length) }));
  for (let count = 0; count < 3; count += 1) await socket.message(peer, encodeFrame({ kind: "stdin-end" }));
  await Bun.sleep(0);
  expect(steps).toEqual(["3 bytes", "end"]);
  exit.resolve(0);
  await ended;
});
