/** Regenerates the tables of docs/reference/manifest.md: `bun scripts/spec-page.ts`. */
import { join } from "node:path";
import { withReference } from "../src/manifest/reference.ts";

const path = join(import.meta.dir, "..", "docs/reference/manifest.md");
const page = await Bun.file(path).text();
await Bun.write(path, withReference(page));
