/** `kubernetes.json` has objects, and the template hashes that the translator of 0.3.0 gave them. */
import { expect, test } from "bun:test";
import { translate } from "../../src/kubernetes/translate/translate.ts";
import { protocolOfSpec } from "../../src/model/fleet/protocol.ts";
import { templateHashOf } from "../../src/wire/encoding/digest.ts";

const { objects, hashes } = await Bun.file(`${import.meta.dir}/kubernetes.json`).json();

function specsOf(isFleetBehind: boolean) {
  const compatibility = { isFleetBehind, legacyPods: new Set(Object.keys(hashes)), isStored: () => true };
  return translate({ objects, compatibility }).workloads.map(({ spec }) => spec);
}

test.each([true, false])("workloads of 0.3.0 keep their templates (a machine runs 0.3.0: %p)", (isBehind) => {
  expect(
    Object.fromEntries(specsOf(isBehind).map(({ name, template }) => [name, templateHashOf(template)])),
  ).toEqual(hashes);
});

test("a fleet with a 0.3.0 machine gets only specs of protocol version 4", () => {
  expect(new Set(specsOf(true).map(protocolOfSpec))).toEqual(new Set([4]));
});
