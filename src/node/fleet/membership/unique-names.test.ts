import { expect, test } from "bun:test";
import type { MemberRecord } from "../../../model/fleet/member.ts";
import { withUniqueNames } from "./unique-names.ts";

const meta = {
  version: "1",
  architecture: "x86_64",
  capacityCpuMillis: 1,
  capacityMemoryBytes: 1,
  freeCpuMillis: 1,
  freeMemoryBytes: 1,
  protocolVersions: [1, 1],
} as const;

function namesOf(
  ...members: readonly [id: string, name: string, status: MemberRecord["status"]][]
): string[] {
  const records = members.map(([id, name, status]): MemberRecord => ({
    id,
    name,
    status,
    addresses: [],
    incarnation: 0,
    meta,
  }));
  return withUniqueNames(records).map(({ name }) => name);
}

test("machines with the same host name get their short IDs as a suffix", () => {
  const names = namesOf(
    ["11112222aa", "pi", "alive"],
    ["33334444aa", "pi", "suspect"],
    ["55", "web", "alive"],
  );
  expect(names).toEqual(["pi-11112222", "pi-33334444", "web"]);
});

test("a reinstalled machine keeps the plain name, and its dead predecessor gets the suffix", () => {
  expect(namesOf(["11112222aa", "n1", "dead"], ["33334444aa", "n1", "alive"])).toEqual(["n1-11112222", "n1"]);
  expect(namesOf(["11112222aa", "n1", "dead"], ["55", "n2", "alive"])).toEqual(["n1", "n2"]);
});
