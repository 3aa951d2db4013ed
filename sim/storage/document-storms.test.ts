import { expect, test } from "bun:test";
import { seeds } from "../../test/rounds.ts";
import { documentStorm } from "../workloads/documents.ts";

test.each(seeds(1, 100))("seed %d: no acknowledged write of a document is lost silently", async (seed) => {
  expect(await documentStorm(seed)).toEqual([]);
});
