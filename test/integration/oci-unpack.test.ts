/** Tests that real unpacked layers, mounted with overlayfs, match the result of `umoci unpack`. */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import {
  chmodSync,
  chownSync,
  linkSync,
  lstatSync,
  lutimesSync,
  mkdirSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { mkdir, mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { FileSyscalls, nodeTypes, openFlags } from "../../src/linux/file-syscalls.ts";
import { isLong } from "../rounds.ts";
import type { Image } from "../../src/model/images/image.ts";
import { waitFor } from "../wait-for.ts";
import { openOciStore, type OciStoreHarness, unpackCommand } from "./oci-store-harness.ts";
import {
  buildBusyboxImage,
  buildSmallImage,
  missingImageTools,
  pushLayout,
  run,
  startRegistry,
  type TestRegistry,
  uploadLayout,
} from "./registry.ts";
import { type ArchiveEntry, tarArchive } from "./tar-archive.ts";
import { listTree } from "./tree-listing.ts";

const missing = missingImageTools();
const isSkipped = missing.length > 0 && process.env["CI"] !== "true";
if (isSkipped) console.log(`skipped: comparing with umoci needs ${missing.join(", ")}`);

describe.skipIf(isSkipped)("unpacked layers", () => {
  let directory: string;
  let layout: string;
  let registry: TestRegistry;
  let harness: OciStoreHarness;

  beforeAll(async () => {
    registry = await startRegistry();
  });
  afterAll(() => registry.stop());
  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), "muster-unpack-"));
    layout = join(directory, "oci");
    harness = await openOciStore();
  });
  afterEach(async () => {
    await harness.dispose();
    await rm(directory, { recursive: true, force: true });
  });

  const image = () => `${layout}:1`;

  async function pull(): Promise<Image> {
    const reference = `${registry.host}/compare/app:1`;
    await uploadLayout(layout, "1", reference);
    return harness.store.ensure(reference, { signal: new AbortController().signal });
  }

  /**
   * Asserts that the mounted layers match umoci's tree. Timestamps are ignored for the `timeless`
   * directories, which umoci modifies at another time.
   */
  async function expectSameTree(pulled: Image, timeless: readonly string[] = []): Promise<void> {
    const bundle = join(directory, "bundle");
    await run("umoci", "unpack", "--keep-dirlinks", "--image", image(), bundle);
    const merged = join(directory, "merged");
    const empty = join(directory, "empty");
    await mkdir(merged);
    await mkdir(empty);
    const stack = [...pulled.layers.toReversed(), empty].join(":");
    // From util-linux 2.39, mount uses fsconfig(2), which limits an option to 255 bytes. The agent uses mount(2).
    const mount = ["env", "LIBMOUNT_FORCE_MOUNT2=always", "mount"] as const;
    await run(...mount, "-t", "overlay", "overlay", "-o", `ro,lowerdir=${stack}`, merged);
    try {
      const listed = (root: string): readonly string[] =>
        listTree(root).map((line) =>
          timeless.includes(line.split(" ")[0] ?? "") ? line.replace(/ \| [\d.]+$/, "") : line,
        );
      expect(listed(merged)).toEqual(listed(join(bundle, "rootfs")));
    } finally {
      await run("umount", merged);
    }
  }

  test("match umoci for busybox", async () => {
    await buildBusyboxImage(directory, layout, "1");
    await expectSameTree(await pull());
  });

  test("match umoci for every entry type and all metadata", async () => {
    await buildSmallImage(directory, layout, "1");
    const tree = join(directory, "tree");
    makeRichTree(tree);
    await run("umoci", "insert", "--image", image(), tree, "/rich");
    await expectSameTree(await pull());
  });

  test("devices become empty files when the node requires it, except universally accessible devices", async () => {
    await buildSmallImage(directory, layout, "1");
    const owned = { mode: 0o640, uid: 12, gid: 34, mtime: 1_000 };
    await addLayers([
      [
        { path: "disk", type: "4", device: [8, 0], ...owned },
        // A block device with the device numbers of /dev/null.
        { path: "ram", type: "4", device: [1, 3], ...owned },
        { path: "mem", type: "3", device: [1, 1], ...owned },
        { path: "null", type: "3", device: [1, 3] },
        { path: ".wh.etc" },
      ],
      [{ path: "linked", type: "1", link: "disk" }],
    ]);
    harness.store.emptyDevicesWhile(() => true);
    const [, lower = "", upper = ""] = (await pull()).layers;
    const emptied = [...["disk", "ram", "mem"].map((name) => join(lower, name)), join(upper, "linked")];
    for (const path of emptied)
      expect(lstatSync(path)).toMatchObject({
        mode: 0o100640,
        size: 0,
        uid: 12,
        gid: 34,
        mtimeMs: 1_000_000,
      });
    expect(lstatSync(join(lower, "null"))).toMatchObject({ mode: 0o020644, rdev: 0x103 });
    expect(lstatSync(join(lower, "etc")).isCharacterDevice()).toBe(true);
  });

  test.each(["gnu", "pax", "ustar"])("match umoci for GNU tar archives: %s", async (format) => {
    await buildSmallImage(directory, layout, "1");
    const tree = join(directory, "tree");
    makeRichTree(tree, format === "ustar" ? 80 : 220);
    const archive = join(directory, "layer.tar");
    const attributes = format === "pax" ? ["--xattrs", "--xattrs-include=*"] : [];
    await run("tar", `--format=${format}`, ...attributes, "-C", tree, "-cf", archive, ".");
    await run("umoci", "raw", "add-layer", "--image", image(), archive);
    await expectSameTree(await pull());
  });

  test("whiteouts and opaque directories hide lower layers", async () => {
    await buildSmallImage(directory, layout, "1");
    const tree = join(directory, "tree");
    makeRichTree(tree);
    await run("umoci", "insert", "--image", image(), tree, "/rich");
    const upper = join(directory, "upper");
    mkdirSync(upper);
    writeFileSync(join(upper, "only"), "only this is left");
    await run("umoci", "insert", "--image", image(), "--whiteout", "/rich/file");
    await run("umoci", "insert", "--image", image(), "--opaque", upper, "/rich/dir");
    await run("umoci", "insert", "--image", image(), "--whiteout", "/etc");
    await expectSameTree(await pull());
  });

  test("whiteouts are invisible, whether or not they hide anything", async () => {
    await buildSmallImage(directory, layout, "1");
    const folder = (path: string): ArchiveEntry => ({ path, type: "5", mode: 0o755 });
    await addLayers([
      [folder("first"), { path: "first/a" }, folder("last"), { path: "last/a" }],
      [
        ...[folder("first"), { path: "first/.wh..wh..opq" }, { path: "first/.wh.a" }, { path: "first/b" }],
        ...[folder("last"), { path: "last/.wh.a" }, { path: "last/b" }, { path: "last/.wh..wh..opq" }],
        ...[folder("fresh"), { path: "fresh/.wh.a" }, { path: "fresh/b" }],
        ...[folder("empty"), { path: "empty/.wh.a" }],
      ],
    ]);
    await expectSameTree(await pull());
  });

  test("whiteouts inside a directory work after a file has replaced it", async () => {
    await buildSmallImage(directory, layout, "1");
    const folder = (path: string): ArchiveEntry => ({ path, type: "5", mode: 0o755 });
    await addLayers([
      [folder("www"), { path: "www/index" }, folder("lib"), folder("lib/deep"), { path: "lib/deep/x" }],
      [
        ...[{ path: "www", data: "a file now" }, { path: "www/.wh.index" }, { path: "www/.wh..wh..opq" }],
        ...[{ path: "lib", type: "2", link: "www" }, { path: "lib/deep/.wh.x" }],
      ],
    ]);
    await expectSameTree(await pull());
  });

  test("the later of two entries with the same name wins, whatever their types", async () => {
    await buildSmallImage(directory, layout, "1");
    const folder = (path: string): ArchiveEntry => ({ path, type: "5", mode: 0o755 });
    await addLayers([
      [folder("again"), { path: "again/below", data: "hidden by the file that was there for a moment" }],
      [
        ...[folder("link"), folder("link/deep"), { path: "link/deep/x" }],
        { path: "link/out", type: "2", link: "/etc" },
        { path: "link", type: "2", link: "bin" },
        ...[folder("file"), folder("file/sub"), { path: "file", data: "a file now" }],
        ...[folder("hard"), { path: "hard/\xff\xfe" }, { path: "hard", type: "1", link: "file" }],
        ...[{ path: "again" }, folder("again"), { path: "again/new" }],
      ],
    ]);
    await expectSameTree(await pull());
  });

  test("an opaque root hides all lower layers, and a hard link survives the whiteout of its target", async () => {
    await buildSmallImage(directory, layout, "1");
    await addLayers([
      [{ path: "secret", data: "to be hidden" }],
      [
        { path: ".wh..wh..opq" },
        { path: "kept/", type: "5", mode: 0o750 },
        { path: "kept/a", data: "of the new root" },
      ],
      [{ path: "other", type: "1", link: "kept/a" }, { path: "kept/.wh.a" }, { path: "kept/b" }],
    ]);
    const pulled = await pull();
    expect(pulled.layers).toHaveLength(2);
    await expectSameTree(pulled, ["kept"]);
  });

  async function addLayers(layers: readonly (readonly ArchiveEntry[])[]): Promise<void> {
    for (const [at, entries] of layers.entries()) {
      const archive = join(directory, `${at}.tar`);
      writeFileSync(archive, tarArchive(entries));
      await run("umoci", "raw", "add-layer", "--image", image(), archive);
    }
  }

  test("a layer can refer to paths that exist only in lower layers", async () => {
    await buildSmallImage(directory, layout, "1");
    const tree = join(directory, "tree");
    makeRichTree(tree);
    await run("umoci", "insert", "--image", image(), tree, "/rich");
    await addLayers([
      [
        { path: "rich/link", type: "2", link: "dir/sub" },
        { path: "rich/gone/file", data: "soon hidden" },
      ],
      [
        { path: "rich/link/new", data: "written through a link of the layer below" },
        { path: "capable", type: "1", link: "rich/capable" },
        { path: "rich/second", type: "1", link: "rich/big" },
        { path: "rich/other-null", type: "1", link: "rich/null" },
        { path: "rich/other-symlink", type: "1", link: "rich/dir/symlink" },
        { path: "rich/.wh.gone" },
        { path: "rich", type: "5", mode: 0o755 },
      ],
      [
        { path: "rich/gone/again", data: "in a directory of its own" },
        // A directory without its own entry would get the time of unpacking.
        { path: "rich/gone", type: "5", mode: 0o700 },
        { path: "rich", type: "5", mode: 0o755 },
        { path: "through", type: "1", link: "rich/link/new" },
      ],
    ]);
    await expectSameTree(await pull());
  });

  test.each([
    ["zstd layers", ["--dest-compress-format", "zstd"], "tar+zstd"],
    ["Docker schema 2", ["--format", "v2s2"], "vnd.docker.image.rootfs.diff.tar.gzip"],
  ])("%s", async (_name, flags, layerType) => {
    await buildSmallImage(directory, layout, "1");
    const tree = join(directory, "tree");
    makeRichTree(tree);
    await run("umoci", "insert", "--image", image(), tree, "/rich");
    // skopeo does not convert a layer that the registry already has, and other tests upload equal layers.
    const empty = await startRegistry();
    try {
      const reference = `${empty.host}/compare/app:1`;
      await pushLayout(layout, "1", reference, flags);
      const raw = await run("skopeo", "inspect", "--raw", "--tls-verify=false", `docker://${reference}`);
      const layer = { mediaType: expect.stringContaining(layerType) };
      expect(JSON.parse(raw)).toMatchObject({ layers: [layer, layer] });
      await expectSameTree(await harness.store.ensure(reference, { signal: new AbortController().signal }));
    } finally {
      await empty.stop();
    }
  });

  test("layers shared by images are unpacked once", async () => {
    await buildSmallImage(directory, layout, "1");
    const first = await pull();
    const tree = join(directory, "tree");
    makeRichTree(tree);
    await run("umoci", "insert", "--image", image(), tree, "/rich");
    const reference = `${registry.host}/compare/other:1`;
    await uploadLayout(layout, "1", reference);
    const second = await harness.store.ensure(reference, { signal: new AbortController().signal });
    expect(second.layers[0]).toBe(first.layers[0] ?? "");
    expect(second.layers).toHaveLength(2);
  });
});

test.skipIf(isSkipped)("the unpack process exits with the agent that started it", async () => {
  const directory = await mkdtemp(join(tmpdir(), "muster-orphan-"));
  try {
    // The pipe has no writer, so the child blocks forever.
    const blobPath = join(directory, "blob");
    await run("mkfifo", blobPath);
    const request = { blobPath, directory, diffId: "", bytesMax: 1, entriesMax: 1, emptiesDevices: false };
    const command = JSON.stringify([...unpackCommand, JSON.stringify(request)]);
    const source = `console.log(Bun.spawn(${command}).pid); setInterval(() => {}, 1000);`;
    const agent = Bun.spawn([process.execPath, "-e", source], { stdout: "pipe" });
    const { value } = await agent.stdout.getReader().read();
    const pid = Number(new TextDecoder().decode(value).trim());
    const status = () => readFile(`/proc/${pid}/stat`, "utf8").catch(() => "");
    // The child sets its niceness after it has tied its lifetime to the agent.
    await waitFor("the child has started", async () =>
      (await status()).split(" ")[18] === "5" ? true : undefined,
    );
    agent.kill("SIGKILL");
    await agent.exited;
    await waitFor("the child is gone", async () => (/\) [^ZX] /.test(await status()) ? undefined : true));
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
});

function makeRichTree(root: string, longNameBytes = 220): void {
  const libc = new FileSyscalls();
  // Setting attributes changes the working directory to one that is deleted with the tree.
  const here = process.cwd();
  mkdirSync(join(root, "dir/sub"), { recursive: true });
  const fd = libc.openAt(-1, root, openFlags.directoryOnly, 0);
  const file = (name: string, content: string | Uint8Array, mode = 0o644) => {
    writeFileSync(join(root, name), content);
    chmodSync(join(root, name), mode);
  };
  file("file", "content");
  file("empty", "");
  file("big", Buffer.alloc(isLong ? 3_000_000 : 1_200_000, "0123456789abcdef"), 0o600);
  file("setuid", "#!", 0o4755);
  file("setgid", "#!", 0o2711);
  file("dir/owned", "someone else's", 0o440);
  file("capable", "#!", 0o755);
  // cap_net_bind_service, effective. These bytes are not valid UTF-8.
  const capability = Buffer.from("0100000200040000000000000000000000000000", "hex");
  libc.setAttribute(fd, "capable", { name: "security.capability", value: capability });
  const bytes = Buffer.from([0xff, 0x3d, 0x0a, 0xfe]);
  libc.setAttribute(fd, "file", { name: "user.bytes", value: bytes });
  linkSync(join(root, "file"), join(root, "dir/hard-link"));
  symlinkSync("../file", join(root, "dir/symlink"));
  symlinkSync("/etc/shadow", join(root, "absolute"));
  symlinkSync("nowhere", join(root, "dangling"));
  libc.makeNode(fd, "fifo", { type: nodeTypes.fifo, major: 0, minor: 0 });
  libc.makeNode(fd, "null", { type: nodeTypes.characterDevice, major: 1, minor: 3 });
  libc.makeNode(fd, "block", { type: nodeTypes.blockDevice, major: 259, minor: 70_000 % 1000 });
  libc.changeMode(fd, "null", 0o666);
  file("n".repeat(longNameBytes), "a long name");
  mkdirSync(join(root, "deep", ..."abcdefghij".split("").map((c) => c.repeat(9))), { recursive: true });
  file("deep/aaaaaaaaa/bbbbbbbbb/ccccccccc/ddddddddd/eeeeeeeee/fffffffff/leaf", "deep");
  file("späße", "not ASCII");
  chmodSync(join(root, "dir"), 0o1777);
  chownSync(join(root, "dir/owned"), 1000, 65_534);
  chownSync(join(root, "setuid"), 12, 34);
  chmodSync(join(root, "setuid"), 0o4755);
  for (const [at, name] of ["file", "absolute", "dir/sub", "dir", "fifo"].entries())
    lutimesSync(join(root, name), 1_000_000_000 + at, 1_000_000_000 + at);
  libc.close(fd);
  process.chdir(here);
}
