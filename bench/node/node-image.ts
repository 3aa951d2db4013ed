/** An image with busybox, this machine's `node`, and the libraries of `node`. */
import { cp } from "node:fs/promises";
import { join } from "node:path";
import type { Fleet } from "../../test/e2e/fleet.ts";
import { buildBusyboxImage } from "../../test/integration/registry.ts";
import { run } from "./measure.ts";

/** The command of a server that responds with `hello` on port 80, and prints a line once it listens. */
export const nodeServerCommand: readonly string[] = [
  ...["/bin/node", "-e"],
  'require("http").createServer((_, response) => response.end("hello")).listen(80, () => console.log("listening"))',
];

/** Pushes the image. Returns its reference, and the directory with `node` and the libraries. */
export async function pushNodeImage(
  fleet: Fleet,
): Promise<{ readonly image: string; readonly files: string }> {
  const node = Bun.which("node");
  if (node === null) throw new Error("node is not installed; install it, or choose other --parts");
  const directory = join(fleet.directory, "node");
  const [layout, files] = [join(directory, "image"), join(directory, "files")];
  await cp(node, join(files, "bin/node"), { dereference: true });
  for (const library of (await run(["ldd", node])).match(/\/\S+\.so\S*/g) ?? [])
    await cp(library, join(files, library), { dereference: true });
  await buildBusyboxImage(directory, layout, "1");
  await run(["umoci", "insert", "--image", `${layout}:1`, files, "/"]);
  return { image: await fleet.push(layout, "1", "node"), files };
}
