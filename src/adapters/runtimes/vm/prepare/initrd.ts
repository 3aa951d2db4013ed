/** The guest's initial file system: kernel modules, and the machine's busybox and crun. */
import { readFileSync } from "node:fs";
import { runProgram } from "../../../../linux/run-program.ts";
import { type CpioEntry, cpioArchive } from "./cpio.ts";
import { type KernelTree, readModules } from "./kernel-tree.ts";
import { runTool } from "./run-tool.ts";

const moduleNames = [
  "virtio_mmio",
  "virtio_pci",
  "virtio_blk",
  "virtio_console",
  "virtio_rng",
  "virtio_net",
  "erofs",
  "overlay",
  "ext4",
  "virtiofs",
];

/** Returns the archive without `init`. Compression would cost every guest CPU time. */
export async function baseInitrd(tree: KernelTree): Promise<Buffer> {
  const modules = [...(await readModules(tree, moduleNames))];
  const applets = String(await runTool(["busybox", "--list"]))
    .trim()
    .split("\n");
  return cpioArchive([
    ...modules.map(([name, content], index): CpioEntry => ({
      kind: "file",
      path: `m/${100 + index}-${name}.ko`,
      content,
    })),
    ...applets
      .filter((name) => name !== "busybox")
      .map((name): CpioEntry => ({ kind: "link", path: `bin/${name}`, content: "busybox" })),
    ...(await programWithLibraries("busybox")),
    ...(await programWithLibraries("crun")),
  ]);
}

async function programWithLibraries(name: string): Promise<readonly CpioEntry[]> {
  const program = Bun.which(name);
  if (program === null) throw new Error(`${name} is not installed`);
  // For a static program, ldd fails and names no library.
  const libraries = (await runProgram(["ldd", program])).stdout.match(/\/\S+(?= \(0x)/g) ?? [];
  return [
    { kind: "file", path: `bin/${name}`, content: readFileSync(program) },
    ...libraries.map((path): CpioEntry => ({ kind: "file", path, content: readFileSync(path) })),
  ];
}
