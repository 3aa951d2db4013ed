import { expect, test } from "bun:test";
import { cohortRecordOf, firstLog } from "../../core/bootstrap/testing/outline-log.ts";
import { recoveryCause } from "./recovery-messages.ts";

test("the cause of a recovery tells dead voters from those without state by their responses", () => {
  const voters = ["a", "b", "c"];
  // Voter b has returned since the queries, so the member list has no dead node.
  const fleet = () => ({ alive: [], suspect: [], dead: [] });
  const remains = [{ node: "c", log: undefined, held: [] }];
  const cause = recoveryCause(
    { view: { fleetPrefix: "", member: () => undefined }, fleet },
    { record: cohortRecordOf(firstLog(voters)), newest: undefined, remains, lost: ["b", "c"], voters },
  );
  expect(cause).toContain("b is lost and c has forgotten it");
});
