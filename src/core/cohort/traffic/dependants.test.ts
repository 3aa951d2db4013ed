import { expect, test } from "bun:test";
import { endpointsOf } from "../endpoints.ts";
import { ReleaseModel } from "../testing/release-model.ts";

/** Returns each standing that the dependants of a probed service with data see during its release. */
function standingsOf(rate: number, errors: number): ReadonlySet<string | undefined> {
  const model = new ReleaseModel({
    replicas: 1,
    hasData: true,
    rate: () => rate,
    errors: ({ isNew }) => (isNew ? errors : 0),
  });
  const standings = new Set<string | undefined>();
  model.run(60_000, () => {
    const { version } = endpointsOf(model.state, model.harness.machine.watchedFacts.awaitsTraffic);
    if (model.state.rollout?.isUnderWay) standings.add(version?.failure ? "failed" : version?.standing);
    return false;
  });
  return standings;
}

test("a version that fails its requests is never ready for a held update", () => {
  expect(standingsOf(20, 1)).toContain("failed");
  expect(standingsOf(20, 1)).not.toContain("ready");
});

test("without traffic, a probed version is ready for a held update before its rollout ends", () => {
  expect(standingsOf(0, 0)).toContain("ready");
});
