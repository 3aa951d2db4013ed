import { expect, test } from "bun:test";
import { proposeInput } from "./log-encoding.ts";

test("a log entry does not keep the encoder's shared buffer in memory", () => {
  const input = proposeInput({ kind: "report", batches: [], proposal: 1, atMs: 0, actor: "user" });
  expect("data" in input && input.data.buffer.byteLength - input.data.byteLength).toBe(0);
});
