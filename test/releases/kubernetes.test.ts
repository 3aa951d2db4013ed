/** `kubernetes.json` has objects, and the template hashes that the translator of 0.3.0 gave them. */
import { expect, test } from "bun:test";
import { translate } from "../../src/kubernetes/translate/translate.ts";
import { templateHashOf } from "../../src/wire/encoding/digest.ts";

const { objects, hashes } = await Bun.file(`${import.meta.dir}/kubernetes.json`).json();

test("workloads of 0.3.0 keep their templates", () => {
  const compatibility = { legacyPods: new Set(Object.keys(hashes)), isStored: () => true };
  const { workloads } = translate({ objects, compatibility });
  expect(Object.fromEntries(workloads.map(({ spec }) => [spec.name, templateHashOf(spec.template)]))).toEqual(
    hashes,
  );
});
