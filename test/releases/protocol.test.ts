/**
 * The last release's protocol version is closed. The current schemas must include all of it, and may add only
 * the fields that are listed for the next version.
 */
import { expect, test } from "bun:test";
import { join } from "node:path";
import * as v from "valibot";
import { protocolVersions } from "../../src/model/fleet/protocol.ts";
import { folded, isBelow, linesOf, protocolIn, unfolded } from "./protocol.ts";
import { fileOf, lastRelease, readList } from "./releases.ts";

const closed = lastRelease.protocol;
const open = closed + 1;
const released = new Set(unfolded(await readList(fileOf(lastRelease, "protocol.txt"))));
const named = await readList(join(import.meta.dir, "open-version.txt"));
const today = await protocolIn(join(import.meta.dir, "../.."));
const added = today.lines.filter((line) => !released.has(line));

/**
 * Returns whether `name`, a fragment of a line, covers `line`. A name also covers everything nested below it.
 */
function covers(name: string, line: string): boolean {
  return line.endsWith(name) || isBelow(line.slice(line.indexOf(name)), name);
}

/** Returns the lines that are not nested below another line. */
function topmost(lines: readonly string[]): readonly string[] {
  return lines.filter((line) => !lines.some((other) => isBelow(line, other)));
}

test(`every addition to version ${closed} is listed for version ${open}`, () => {
  const hint = `Version ${closed} is closed: its machines drop these, or stumble over them.
Hold them back until all machines know version ${open}, list them in docs/internals/protocols/upgrades.md (which says how),
and name them in test/releases/open-version.txt. The end of a line names a field at all its places.`;
  expect(topmost(added.filter((line) => !named.some((name) => covers(name, line)))), hint).toEqual([]);
});

test(`all of version ${closed} is still read`, () => {
  const hint = `Machines of version ${closed} send and store these: keep them in the schemas.
Where only a schema's name has changed, give the new name a row in test/releases/protocol.ts.`;
  const lines = new Set(today.lines);
  expect(topmost([...released].filter((line) => !lines.has(line))), hint).toEqual([]);
});

test("every schema of src/wire is covered", () => {
  const hint =
    "No known message or record has these: give each a row in `wholes` of test/releases/protocol.ts.";
  expect(today.unreached, hint).toEqual([]);
});

test(`everything listed for version ${open} is new, and nodes advertise that version`, () => {
  const hint =
    "No schema has these beyond the closed version: take them out of test/releases/open-version.txt.";
  expect(
    named.filter((name) => !added.some((line) => covers(name, line))),
    hint,
  ).toEqual([]);
  if (named.length > 0)
    expect(protocolVersions[1], "Raise protocolVersions in src/model/fleet/protocol.ts.").toBe(open);
});

test("folding a list is lossless", () => {
  const some = today.lines.filter((line) => line.startsWith("log-entry"));
  expect(unfolded(folded(some)).toSorted()).toEqual(some);
});

test("equivalent schemas produce the same lines", () => {
  const ports = v.array(v.object({ protocol: v.picklist(["tcp", "udp"]) }));
  const merged = v.variant("kind", [v.object({ kind: v.picklist(["a", "b"]), ports })]);
  const split = v.union(
    ["a", "b"].map((kind) =>
      v.strictObject({
        kind: v.literal(kind),
        ports: v.pipe(
          v.lazy(() => ports),
          v.maxLength(8),
        ),
      }),
    ),
  );
  expect(linesOf(merged, "m")).toContain("m(kind=b).ports[].protocol=udp");
  expect(linesOf(split, "m")).toEqual(linesOf(merged, "m"));
});
