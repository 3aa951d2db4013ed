import { expect, test } from "bun:test";
import { ProblemError } from "../../model/problems/problem.ts";
import { historyOrCurrent, olderAgentNote } from "./history-or-current.ts";

test("an agent that refuses `history` gives the current logs, after a note", async () => {
  const query = { follow: false, history: true, signal: new AbortController().signal };
  const lines = historyOrCurrent("web", query, async function* (sent) {
    if ("history" in sent) throw new ProblemError({ code: "invalid-request", message: "unknown field" });
    yield { replica: 0, stream: "stdout", atMs: 1, text: "hello" };
  });
  expect(await Array.fromAsync(lines)).toMatchObject([
    { text: olderAgentNote, isNote: true },
    { text: "hello" },
  ]);
});
