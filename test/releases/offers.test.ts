import { afterAll, expect, test } from "bun:test";
import { runAgainst } from "../../src/cli/testing/cli-harness.ts";
import { createMemoryNode } from "../memory-node.ts";
import { offersOf } from "./offers.ts";
import { fileOf, lastRelease, readList } from "./releases.ts";

const node = await createMemoryNode();
afterAll(() => node.close());

const { socketPath } = node;
const prints = async (...words: readonly string[]) => (await runAgainst(socketPath, words)).out;

test(`the public interface of ${lastRelease.version} is still supported`, async () => {
  const today = new Set(await offersOf({ prints, socketPath }));
  const lost = (await readList(fileOf(lastRelease, "offers.txt"))).filter((line) => !today.has(line));
  expect(lost, "Scripts and programs rely on these: keep them, with their meaning.").toEqual([]);
});
