import { expect, test } from "bun:test";
import { recordOf } from "../../../core/directory/record.ts";
import { idsIn, indexRefOf } from "./cohort-records.ts";
import { withFewTombstones } from "./forwarder.ts";

test("a forwarded read of an index has all live entries, and at most 100 tombstones", () => {
  const entries = Array.from({ length: 1_000 }, (_, at) => {
    const name = `web-${1_000 + at}`;
    return { name, id: name, epoch: 1, version: 1, lineage: "a", isPresent: at % 4 === 0 };
  });
  const record = recordOf(indexRefOf("shop"), entries);
  const reply = withFewTombstones({ kind: "reply", requestId: 1, record, isComplete: true, respondents: [] });
  const sent = reply.record?.kind === "index" ? reply.record.entries : [];
  expect([idsIn(sent), sent.length]).toEqual([idsIn(entries), 350]);
});
