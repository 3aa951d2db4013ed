import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { parse } from "yaml";
import { parseManifests } from "../../applying/manifests.ts";
import { manifestText } from "../manifest-text.ts";

test("YAML 1.1 and 1.2 parsers read back the strings that were written", async () => {
  const pieces = String.raw`0 1 7 . - + _ : e x o b , ? # & * ! | ' " [ { = < ~ \ yes No on y null true .inf 2001-01-01`;
  const text = fc.string({ unit: fc.constantFrom(...pieces.split(" "), " ", "\n", "\t"), maxLength: 4 });
  const env = fc.dictionary(text, text, { maxKeys: 3, noNullPrototype: true });
  await fc.assert(
    fc.property(env, fc.array(text, { maxLength: 3 }), text, (variables, command, user) => {
      const manifest = { env: variables, command, user };
      for (const version of ["1.1", "1.2"] as const)
        expect(parse(manifestText(manifest), { version })).toEqual(manifest);
    }),
    { numRuns: 300 },
  );
});

test("only numeric and boolean manifest fields are written as numbers and booleans", () => {
  const manifest = {
    ...{ replicas: "3", init: "true", command: ["serve", ":9001", "a?b", "1.10"] },
    ...{ env: { replicas: "3", on: "yes", ODD: "\ufffe", TAB: "\ta\n" }, files: [{ mode: "0600" }] },
  };
  expect(manifestText(manifest).split("\n")).toEqual([
    ...["replicas: 3", "init: true", 'command: [serve, ":9001", "a?b", "1.10"]'],
    ...["env:", '  replicas: "3"', '  "on": "yes"', '  ODD: "\\ufffe"', '  TAB: "\\ta\\n"'],
    ...["files:", '  - mode: "0600"', ""],
  ]);
});

test("file content is written as a block scalar, and terminal control characters are escaped", () => {
  const content = "[a]\n \n\tkey = 1  # one\n\n[b]\n";
  const files = [{ path: "/etc/a.conf", content }];
  const written = manifestText({ name: "a", image: "x", env: { A: "\x9b2J", B: "a\u202eb\n" }, files });
  expect(written).toBe(
    'name: a\nimage: x\nenv:\n  A: "\\u009b2J"\n  B: "a\\u202eb\\n"\nfiles:\n' +
      `  - path: /etc/a.conf\n    content: |\n${content.trimEnd().replaceAll(/^(?=.)/gm, "      ")}\n`,
  );
  expect(parseManifests([{ text: written }], "default")).toMatchObject({
    value: [{ spec: { template: { containers: [{ files }] } } }],
  });
});
