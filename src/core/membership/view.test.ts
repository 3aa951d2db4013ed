import { expect, test } from "bun:test";
import { createRng } from "../rng.ts";
import { View } from "./view.ts";

const meta = { freeCpuMillis: 1, freeMemoryBytes: 1, protocolVersions: [1, 1] as const };

function viewOf(...letters: readonly string[]): View {
  const view = new View(createRng(1));
  for (const letter of letters) {
    const record = { id: letter.repeat(32), name: letter, addresses: [`${letter}:1`], incarnation: 0, meta };
    view.add({
      record: { ...record, status: "alive" },
      isRemote: false,
      changedAt: 0,
      suspicion: undefined,
      evidence: 0,
      detour: undefined,
    });
  }
  return view;
}

test("a constantly suspected member does not starve the probes of others", () => {
  const view = viewOf("a", "b", "c", "d");
  const probed: string[] = [];
  for (let i = 0; i < 8; i++) {
    view.probeSoon("a".repeat(32));
    probed.push(view.nextProbed()?.record.name ?? "");
  }
  expect(probed.filter((_, at) => at % 2 === 0)).toEqual(["a", "a", "a", "a"]);
  expect(new Set(probed)).toEqual(new Set(["a", "b", "c", "d"]));
});

test("a member that just probed this node swaps places with the next one and is not skipped", () => {
  const view = viewOf("a", "b");
  const first = view.nextProbed()?.record.id;
  const other = view.nextProbed()?.record.id;
  expect(new Set([first, other]).size).toBe(2);
  expect(view.nextProbed(first)?.record.id).toBe(other);
  expect(view.nextProbed(other)?.record.id).toBe(first);
  expect(viewOf("a").nextProbed("a".repeat(32))?.record.name).toBe("a");
});
