import { expect, test } from "bun:test";
import { pageFiles } from "./page-files.ts";

test("the page is bundled from its sources, with every file that it references", async () => {
  const files = await pageFiles();
  const html = new TextDecoder().decode(
    Bun.gunzipSync(Uint8Array.fromBase64(files["/index.html"]?.gzip ?? "")),
  );
  const named = [...html.matchAll(/(?:src|href)="\.(\/[^"]+)"/g)].map(([, path = ""]) => path);
  expect(named).not.toBeEmpty();
  expect(Object.keys(files)).toEqual(expect.arrayContaining(named));
});
