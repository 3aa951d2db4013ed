/** Checks that the API and the nodes accept exactly the same image references. */
import { expect, test } from "bun:test";
import { parseReference } from "../../src/adapters/images/oci/reference.ts";
import { parseImage } from "../../src/manifest/values/fields.ts";

const hosts = [
  "",
  "reg.example/",
  "Reg.example:80/",
  "localhost:5000/",
  "[fd99::fe]:5000/",
  "a..b/",
  "-a.b/",
  "a_b/",
];
const names = ["app", "team/app", "a__b/c-d.e/f--g", "App", "a//b", "../a", "a."];
const versions = ["", ":1.27", ":_x", ":", ":.x", `@sha256:${"a".repeat(64)}`, `:1@sha256:${"a".repeat(64)}`];
const otherDigests = ["@sha256:12", `@sha512:${"a".repeat(128)}`];

function isAccepted(text: string): boolean {
  try {
    parseReference(text);
    return true;
  } catch {
    return false;
  }
}

test("the API and the nodes use the same image reference grammar", () => {
  let taken = 0;
  for (const host of hosts)
    for (const name of names)
      for (const version of [...versions, ...otherDigests]) {
        const text = host + name + version;
        expect([text, parseImage(text).ok]).toEqual([text, isAccepted(text)]);
        if (isAccepted(text)) taken += 1;
      }
  expect(taken).toBeGreaterThan(50);
});
