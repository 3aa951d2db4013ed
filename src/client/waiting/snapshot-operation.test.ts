import { expect, test } from "bun:test";
import { ProblemError, type ProblemCode } from "../../model/problems/problem.ts";
import type { SnapshotOperation, SnapshotView } from "../../model/storage/snapshot.ts";
import { waitForOperation } from "./snapshot-operation.ts";

const named = {
  id: "1",
  node: "a",
  nodeName: "n2",
  name: "before-restore-1",
  of: { namespace: "shop", name: "db" },
};
const begun: SnapshotOperation = {
  ...named,
  namespace: "shop",
  kind: "restore",
  stage: "copying",
  copiedBytes: 0,
};
const problem = { code: "conflict", message: "the agent's reason" } as const;

type Response = ProblemCode | Partial<SnapshotOperation>;

interface Script {
  /** The last response repeats. */
  readonly polls: readonly Response[];
  readonly cancel?: Response;
  readonly snapshots?: readonly SnapshotView[];
  readonly signal?: AbortSignal;
  readonly timeoutMs?: number;
}

async function respond(response: Response = {}): Promise<SnapshotOperation> {
  if (typeof response === "string") throw new ProblemError({ code: response, message: response });
  return { ...begun, ...response };
}

function wait({
  polls,
  cancel,
  snapshots = [],
  signal = new AbortController().signal,
  timeoutMs = 60_000,
}: Script) {
  let count = 0;
  const api = {
    operation: () => respond(polls[count++] ?? polls.at(-1)),
    cancel: () => respond(cancel),
    list: async () => ({ snapshots, operations: [], unreachable: [] }),
  };
  return waitForOperation({ uninterrupted: () => ({ snapshots: api }) }, begun, { signal, timeoutMs });
}

const cancelled = { stage: "failed", problem, isCancelled: true } as const;
const signal = AbortSignal.abort();
const oldOrNew = expect.stringMatching(/all old or all new.* shows before-restore-1/);

test.each<[string, Script, string, object]>([
  ["a failure has the agent's problem", { polls: [{ stage: "failed", problem }] }, "reason", problem],
  ["revoked access ends the wait", { polls: ["forbidden"] }, "forbidden", {}],
  [
    "a silent node leaves the result unknown",
    { polls: ["unreachable"], timeoutMs: 1 },
    "no response from n2",
    { code: "timeout", next: oldOrNew },
  ],
  [
    "a restarted agent without the snapshot fails the wait",
    { polls: ["not-found"] },
    "n2 restarted",
    { code: "failed", next: oldOrNew },
  ],
  [
    "an operation without progress is cancelled",
    { polls: [{}], cancel: cancelled, timeoutMs: 1 },
    "no progress",
    { code: "timeout" },
  ],
  [
    "an interruption cancels the operation",
    { polls: [cancelled], signal },
    "the data is unchanged",
    { code: "interrupted" },
  ],
  [
    "an unconfirmed cancellation promises nothing",
    { polls: [{}], cancel: "unreachable", signal, timeoutMs: 1 },
    "may still finish",
    { next: oldOrNew },
  ],
  [
    "a cancellation does not hide another failure",
    { polls: [], cancel: { stage: "failed", problem }, signal },
    "reason",
    problem,
  ],
])("%s", async (_, script, message, fields) => {
  await expect(wait(script)).rejects.toMatchObject({
    problem: { message: expect.stringContaining(message), ...fields },
  });
});

test("an operation whose snapshot exists after a restart has succeeded", async () => {
  const snapshots = [{ ...named, atMs: 0, bytes: 1, volumes: ["data"] }];
  expect(await wait({ polls: ["unreachable", "not-found"], snapshots })).toMatchObject({ stage: "done" });
});

test("a late cancellation returns the result with a note", async () => {
  const { notes } = await wait({ polls: [], cancel: { stage: "done" }, signal });
  expect(notes).toEqual(["it was too late to cancel the restore of shop/db"]);
});
