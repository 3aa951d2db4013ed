import { expect, test } from "bun:test";
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import type { NodeId } from "../../../model/ids.ts";
import { openHistory, type HistoryPorts } from "./history-stream.ts";

const record: CohortRecord = {
  ...{ deployment: "d", namespace: "default", name: "web", group: "d.1.00000000" },
  ...{ epoch: 1, version: 1, founder: "a", voters: ["a", "b", "c"], deleted: false },
};

/** Opens the history from a node outside the cohort. A voter that is missing from `needsMs` is dead. */
async function opened(needsMs: Readonly<Record<NodeId, number>>) {
  const requests: NodeId[] = [];
  const open = async (voter: NodeId, _method: string, _header: unknown, timeoutMs: number) => {
    requests.push(voter);
    if (timeoutMs < (needsMs[voter] ?? Infinity)) throw new Error("no answer");
    return {};
  };
  const ports = {
    ...{ record: async () => record, cohortMembers: { get: () => undefined }, logger: { debug() {} } },
    ...{ peers: { open }, view: { member: (id: NodeId) => ({ status: id in needsMs ? "alive" : "dead" }) } },
    confirm: async () => undefined,
    discovery: { isPartial: false },
  } as unknown as HistoryPorts;
  const outcome = await openHistory(ports, {
    follow: false,
    sinceIndex: 0,
    signal: new AbortController().signal,
  });
  return { asked: requests, isOk: outcome?.ok };
}

test("a slow voter is skipped when another voter responds", async () => {
  expect(await opened({ a: 1_500, b: 1 })).toEqual({ asked: ["a", "b"], isOk: true });
});

test("when no voter responds, slow voters are retried and dead ones are not", async () => {
  expect(await opened({ b: 1_500 })).toEqual({ asked: ["a", "b", "c", "b"], isOk: true });
  expect(await opened({})).toEqual({ asked: ["a", "b", "c"], isOk: false });
});
