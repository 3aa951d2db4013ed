import { expect, test } from "bun:test";
import { parseHost } from "../../../../client/ssh/host.ts";
import { runAgainst } from "../../../testing/cli-harness.ts";
import { singleHostNote } from "./add-nodes.ts";

/** The environment has no PATH, so these commands cannot start ssh. */
const add = (line: string) => runAgainst("/nonexistent/muster.sock", ["node", "add", ...line.split(" ")]);

test.each([
  ["-- --zone a", "no host was given"],
  ["root@n1;id", "has an invalid machine"],
  ["n1:70000", "has an invalid port"],
  ["root:secret@n1", "must not contain a password"],
  ["https://n1", "must have the form [USER@]HOST[:PORT]"],
  ["n1 n2 -- --name a", "cannot share one --name"],
  ["n1 -- --invite=secret", "cannot pass --invite"],
  ["n1 --zone a", "put flags of muster up after --"],
  ["n1 -- --zome a", "unknown option '--zome'"],
  ["n1 -- --cpu lots", "'lots' is invalid"],
  ["n1 -- --zone a n2", "too many arguments"],
  ["n1 -- --data-dir data", "--data-dir needs an absolute path"],
  ["n1 --binary /nonexistent", "cannot read the binary"],
  ["n1 --binary /etc/passwd", "is not a Linux executable"],
  ["n1 --binary /bin/sh --binary /bin/ls", "names two files for Linux"],
  ["n1 --context-name a", "requires --new-fleet"],
  ["n1 --new-fleet --context-name ../a", "is not a valid context name"],
  ["n1 --new-fleet --host ssh://n2", "select an existing fleet"],
])("node add %s is a usage error", async (line, message) => {
  const { code, errors } = await add(line);
  expect(errors).toContain(message);
  expect(errors).not.toContain("secret");
  expect(code).toBe(2);
});

test("node add without an agent suggests --new-fleet instead of creating a fleet", async () => {
  const { code, errors } = await add("N1 ssh://ann@n2:22/ root@fd00::1 [fd00::2]:22 -- --config /only/there");
  expect(errors).toMatch(/no agent is listening.*\n.*add --new-fleet/);
  expect(code).toBe(3);
});

test("node add suggests the joined machines only for a context with one machine", () => {
  const hostsOf = (...urls: string[]) => urls.map(parseHost).flatMap((host) => (host.ok ? host.value : []));
  const noteFor = (context: string | undefined, ...urls: string[]) =>
    singleHostNote(
      { hosts: hostsOf(...urls), source: "test", ...(context !== undefined && { context }) },
      hostsOf("ssh://n2", "ssh://[fd00::3]"),
    );
  expect(noteFor("prod", "ssh://n1")).toContain(
    "context add prod ssh://n1 ssh://n2 'ssh://[fd00::3]' --force",
  );
  expect([noteFor("prod", "ssh://n1", "ssh://n4"), noteFor("local"), noteFor(undefined, "ssh://n1")]).toEqual(
    ["", "", ""],
  );
});
