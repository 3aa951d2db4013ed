import { expect, test } from "bun:test";
import { cohort, Harness } from "../../core/supervisor/testing/harness.ts";
import { singleContainer } from "../../model/deployment/template.ts";
import { heldOf } from "./lineage-handover.ts";

test("a replica that waits for another in its slot is offered for adoption only after the other's release", () => {
  const harness = new Harness(singleContainer({ image: "db" })).settle();
  const recovered = { group: "h", epoch: 2 };
  const terms = [0, 1].map((replica) => ({
    ...harness.terms,
    ...recovered,
    id: `h/${replica + 1}`,
    replica,
  }));
  harness.feed({ kind: "admit", terms, cohort: { ...cohort, ...recovered }, wallMs: 0 });
  const offered = (group?: string): readonly string[] =>
    heldOf(harness.machine, "d", group).map(({ report }) => report.promise);

  expect(offered()).toEqual(["g/1", "h/2"]);
  expect(offered("h")).toEqual(["h/2"]);
  harness.release();
  expect(offered("h")).toEqual(["h/1", "h/2"]);
});
