/** Completes the install script and the Homebrew formula of packaging/release. */
import { join } from "node:path";
import { version } from "../package.json";
import type { Downloads } from "../src/cli/machine/nodes/add/release.ts";
import { defined } from "../src/model/assert.ts";

/** Replaces `@version@`, `@url@`, `@homepage@`, `@TARGET.digest@` and `@TARGET.size@`. No value needs escaping. */
export async function fillTemplate(
  name: "install.sh" | "muster.rb",
  { url, files }: Required<Downloads>,
): Promise<string> {
  const homepage = url.replace(/\/releases\/download\/[^/]+$/, "");
  const values = new Map(Object.entries({ version, url, homepage }));
  for (const [target, { digest, size }] of Object.entries(files))
    values.set(`${target}.digest`, digest).set(`${target}.size`, String(size));
  const text = await Bun.file(join(import.meta.dir, "../packaging/release", name)).text();
  return text.replaceAll(/@([\w.-]+)@/g, (_, key: string) => defined(values.get(key), `${key} of ${name}`));
}
