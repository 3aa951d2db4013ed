/** The architecture for which a Mac reads and builds a Compose project. The fleet's differs from this process's. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";
import { runAgainst } from "../../testing/cli-harness.ts";

const [own, fleets] = process.arch === "x64" ? ["amd64", "arm64"] : ["arm64", "amd64"];
const docker = `#!/bin/sh
echo "$@" >>"$LOG"
case "$*" in
  save*) printf %s "$ARCHIVE" >image.tar ;;
  *Architecture*) echo "$REPORTED" ;;
esac`;
let node: MemoryNode;
let archive: string;

beforeAll(async () => {
  node = await createMemoryNode({ architecture: fleets });
  writeFileSync(join(node.directory, "docker"), docker, { mode: 0o755 });
  await node.muster("image pull web");
  archive = (await node.muster("image save web")).out;
});
afterAll(() => node.close());

function onMac(words: string, keys: string, { socket = node.socketPath, env = {} } = {}) {
  const file = join(node.directory, "compose.yaml");
  writeFileSync(file, `name: shop\nservices: {web: {image: "app:1", ${keys}}}`);
  const all = { PATH: node.directory, LOG: join(node.directory, "log"), ARCHIVE: archive, ...env };
  return runAgainst(socket, [...words.split(" "), "-f", file], "", { env: all, platform: "darwin" });
}

// With its containerd image store, Docker Desktop may report no architecture.
test.each([fleets, ""])(
  "a build is for the fleet's architecture, if Docker reports '%s'",
  async (REPORTED) => {
    expect(await onMac("apply --build", "build: .", { env: { REPORTED } })).toMatchObject({ code: 0 });
    const platforms = readFileSync(join(node.directory, "log"), "utf8").match(/--platform=\S+/g);
    expect(new Set(platforms)).toEqual(new Set([`--platform=linux/${fleets}`]));
  },
);

test("a build that ignores the platform is refused", async () => {
  const { errors } = await onMac("apply --build", "build: .", { env: { REPORTED: own } });
  expect(errors).toContain(`docker built app:1 for linux/${own} instead of linux/${fleets}`);
});

test("without Docker, a Mac is not advised to install buildah", async () => {
  const { errors } = await onMac("apply --build", "build: .", { env: { PATH: "" } });
  expect(errors).toContain("next: start Docker; or build the images yourself");
});

test("platform is compared with the fleet's architecture, and accepted without a fleet", async () => {
  expect(await onMac("manifest", `platform: linux/${fleets}`)).toMatchObject({ code: 0 });
  expect((await onMac("manifest", `platform: linux/${own}`)).errors).toContain(
    `does not match the connected machine (linux/${fleets})`,
  );
  const socket = join(node.directory, "none.sock");
  for (const words of ["manifest", "compose config"])
    expect(await onMac(words, `platform: linux/${fleets}`, { socket })).toMatchObject({ code: 0 });
});

test("image load names both architectures if the image is the laptop's", async () => {
  const foreign = archive
    .replace(/"architecture":"\w+",?/, "")
    .replace('"reference"', `"architecture":"${own}","reference"`);
  const { code, errors } = await node.muster("image load -", foreign);
  expect([code, errors]).toEqual([
    1,
    expect.stringMatching(`linux/${own}[^]*next: build the image for linux/${fleets}`),
  ]);
});

test("image load refuses -A together with -n", async () => {
  const { code, errors } = await node.muster("image load - -A -n shop", "archive");
  expect([code, errors]).toEqual([2, expect.stringContaining("-A and -n")]);
});
