/** Two elected leaders finish rival creations of one exclusive deployment, against real claim tables (F6, F12). */
import { expect, test } from "bun:test";
import { defined } from "../../model/assert.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import { Claims } from "../directory/claims.ts";
import { directoryDefaults } from "../directory/protocol.ts";
import type { DirectoryRecord } from "../directory/record.ts";
import { BootstrapMachine } from "./machine.ts";
import type { BootstrapEffect, BootstrapInput } from "./protocol.ts";

const nodes = ["a", "b", "c", "d", "e"];
const names = { deployment: "d", namespace: "default", name: "db", epoch: 1, version: 1, deleted: false };
const createdBy = (founder: string): CohortRecord => ({
  ...names,
  group: `d.1.${founder}`,
  founder,
  voters: [founder],
});
const [first, second] = [createdBy("a"), createdBy("b")];
const recordOf = (cohort: CohortRecord): DirectoryRecord => ({
  kind: "charter",
  key: "d",
  entries: [cohort],
});

/** The first creation starts with the claims of `share` directory nodes. Each creation has a reservation. */
function outcomes(share: number): Record<string, string> {
  const tables = nodes.map(() => new Claims(directoryDefaults));
  for (const [at, table] of tables.entries())
    table.admit(recordOf(at < share ? first : second), undefined, 0);
  const results: Record<string, string> = {};
  let now = 0;

  const claim = (cohort: CohortRecord): BootstrapInput => {
    const record = recordOf(cohort);
    const claimant = new Claims(directoryDefaults);
    claimant.start(1, { requestId: 1, record, waitingFor: new Set(nodes) }, undefined, now);
    for (const [at, node] of nodes.entries())
      claimant.recordResponse(1, node, defined(tables[at], "a table").admit(record, undefined, now));
    const outcome = defined(claimant.takeFinished(now, () => undefined)[0], "an outcome");
    return {
      kind: "claimed",
      claim: { ...outcome, record: outcome.record.entries[0] as CohortRecord },
      alive: nodes,
      suspect: [],
    };
  };
  const respond = (cohort: CohortRecord, { kind }: BootstrapEffect): BootstrapInput | undefined => {
    const responses = nodes.map((node) => ({ node, kind: "none" }) as const);
    const isRivalLeft = !Object.values(results).includes("abandon");
    if (kind === "accept" || kind === "abandon") results[cohort.founder] = kind;
    if (kind === "search") return { kind: "fleet-met" };
    if (kind === "claim") return claim(cohort);
    if (kind === "publish") return { kind: "record-seen", record: cohort };
    if (kind !== "ask-witnesses" && kind !== "reserve") return undefined;
    return { kind: "witnessed", responses, rivals: isRivalLeft ? [{ kind: "pending", silent: [] }] : [] };
  };
  const leaders = [first, second].map((cohort) => {
    const machine = new BootstrapMachine(cohort.founder);
    const feed = (input: BootstrapInput | undefined): void => {
      if (input !== undefined) for (const effect of machine.step(input, now)) feed(respond(cohort, effect));
    };
    feed({ kind: "elected", record: cohort, isExclusive: true });
    return feed;
  });
  for (; now < 10_000; now += 100) for (const feed of leaders) feed({ kind: "timeout" });
  return results;
}

test.each([0, 1, 2, 3, 4, 5])(
  "if one of two reserved creations has %d of five claims, one is rolled back and the other is accepted",
  (share) => {
    expect(outcomes(share)).toEqual(
      share < 3 ? { a: "abandon", b: "accept" } : { a: "accept", b: "abandon" },
    );
  },
);
