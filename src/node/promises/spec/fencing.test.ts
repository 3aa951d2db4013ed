import { expect, test } from "bun:test";
import { simulatedTerms } from "../../../core/supervisor/testing/simulated-terms.ts";
import { withFencingToken } from "./fencing.ts";

const spec = {
  ...{ id: "c", labels: {}, layers: [], args: [], workingDirectory: "/", user: "", hostname: "web-0" },
  ...{ env: ["A=1", "MUSTER_FENCING_TOKEN=9"], cpuMillis: 0, memoryBytes: 0 },
};

function tokenOf(ordinal: number, epoch: number): number {
  const terms = {
    ...simulatedTerms(1, 0, "always"),
    id: `g/${ordinal}`,
    epoch,
    guarantee: "exclusive",
  } as const;
  const { env, files } = withFencingToken(spec, terms);
  const lines = env.filter((line) => line.startsWith("MUSTER_FENCING_TOKEN="));
  expect(lines).toEqual([`MUSTER_FENCING_TOKEN=${files?.[0]?.content}`]);
  expect(files?.[0]?.path).toBe("/run/muster/fencing-token");
  return Number(files?.[0]?.content);
}

test("each promise of a slot has a higher token, even after recovery from quorum loss", () => {
  const tokens = [tokenOf(1, 1), tokenOf(2, 1), tokenOf(10, 1), tokenOf(1, 2)];
  expect(tokens).toEqual(tokens.toSorted((a, b) => a - b));
  expect(new Set(tokens).size).toBe(tokens.length);
});

test("an instance without a lease gets no token", () => {
  expect(withFencingToken(spec, simulatedTerms(1, 0, "always"))).toBe(spec);
});
