/** Chooses the tests of the container contract suites. The normal run has only a sample for runtimes that are costly to test. */
import { test } from "bun:test";
import { isLong } from "../rounds.ts";

const sampledRuntimes = ["oci, crun", "oci, runsc", "containerd", "docker", "wasm"];

/** Matches about one test for each group of operations. */
const sample =
  /stopped by a signal|rewrite|survive|missing from the image|are kept|input reaches|stays frozen|attach forwards|usage is|copied in/;

type DefineTest = (name: string, body: () => Promise<void>) => void;

/** Returns the `test` function for the suites of a runtime. */
export function runtimeTest(runtime: string): DefineTest & { readonly if: (applies: boolean) => DefineTest } {
  const runsAll = isLong || !sampledRuntimes.includes(runtime);
  const testIf =
    (applies: boolean): DefineTest =>
    (name, body) =>
      test.if(applies && (runsAll || sample.test(name)))(name, body);
  return Object.assign(testIf(true), { if: testIf });
}
