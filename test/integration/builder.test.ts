/** The builders of `apply --build`, without a fleet. */
import { afterAll, expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buildImage, findBuilder, makeBuildDirectory, type Builder } from "../../src/cli/images/builder.ts";
import { mustRun } from "../e2e/binary.ts";
import { installBuildah } from "../e2e/buildah.ts";
import { isLong } from "../rounds.ts";
import { canRun } from "./machine-needs.ts";

const directory = mkdtempSync(join(tmpdir(), "muster-builder-"));
const env = { PATH: `${directory}:${process.env["PATH"]}` };
let builds = 0;
afterAll(() => rmSync(directory, { recursive: true }));

async function build(builder: Builder, architecture: string): Promise<string> {
  const inlineDockerfile = "FROM scratch\nCOPY file /\n";
  const settings = { architectures: [architecture], pullsBase: false, flags: [], secrets: new Map() };
  const built = await buildImage(
    builder,
    { ...settings, image: "app:1", context: join(directory, "context"), inlineDockerfile },
    { architecture, folder: join(directory, String((builds += 1))) },
    {
      console: { interrupted: new AbortController().signal, terminal: undefined, writeError: async () => {} },
    },
  );
  return built.exportArchive();
}

/**
 * Returns a docker of this version whose images are all for amd64, and whose archives contain the argument of
 * `save`. From version 23, the builder is a container, which exports an image only with `--load`.
 */
function fakeDocker(version: string): Promise<Builder> {
  const hasBuildx = Number.parseInt(version, 10) >= 23;
  const script = `#!/bin/sh
case "$*" in
  version) echo " Version: ${version}";;
  "build --help") echo "Options: ${hasBuildx ? "--load" : ""} --pull";;
  build*--load*) ${hasBuildx} && printf sha256:new >image-id;;
  build*) ${hasBuildx} || printf sha256:new >image-id;;
  inspect*.Id*) cat image-id;;
  inspect*) echo amd64;;
  save*) printf %s "$3" >image.tar;;
esac
`;
  writeFileSync(join(directory, "docker"), script, { mode: 0o755 });
  return findBuilder("docker", { env });
}

test("BuildKit is enabled only in a Docker that has it built in", async () => {
  expect((await fakeDocker("20.10.24")).env["DOCKER_BUILDKIT"]).toBe("1");
  expect((await fakeDocker("27.5.1")).env["DOCKER_BUILDKIT"]).toBeUndefined();
});

test.each(["20.10.24", "27.5.1"])("Docker %s saves the image that it has just built", async (version) => {
  expect(await Bun.file(await build(await fakeDocker(version), "amd64")).text()).toBe("sha256:new");
});

test("an image of the wrong architecture is refused", async () => {
  expect(await build(await fakeDocker("27.5.1"), "arm64").catch(String)).toContain(
    "for linux/amd64 instead of linux/arm64",
  );
});

test("the Docker snap gets its files in the home directory, and a failure names that limit", async () => {
  const home = join(directory, "home");
  mkdirSync(home);
  writeFileSync(join(directory, "snap"), '#!/bin/sh\n[ "$1" = version ]\n', { mode: 0o755 });
  symlinkSync(join(directory, "snap"), join(home, "docker"));
  const builder = await findBuilder("docker", { env: { PATH: home, HOME: home } });
  expect(makeBuildDirectory(builder)).toStartWith(join(home, "snap/docker/common/"));
  expect(await build(builder, "amd64").catch(JSON.stringify)).toContain("only files in your home directory");
});

test.skipIf(!isLong || !canRun("buildah's cache", ["buildah", "skopeo"]))(
  "buildah gives each platform its own image, which changes only with its files",
  async () => {
    installBuildah(directory, join(directory, "storage"));
    const builder = await findBuilder("buildah", { env });
    const configOf = async (architecture: string): Promise<unknown> =>
      JSON.parse(
        await mustRun([
          "skopeo",
          "inspect",
          "--config",
          `docker-archive:${await build(builder, architecture)}`,
        ]),
      );
    const buildBoth = async () => [await configOf("amd64"), await configOf("arm64")];
    await Bun.write(join(directory, "context/file"), "one");
    const first = await buildBoth();
    expect(first).toMatchObject([{ architecture: "amd64" }, { architecture: "arm64" }]);
    expect(await buildBoth()).toEqual(first);
    await Bun.write(join(directory, "context/file"), "two");
    expect((await buildBoth())[1]).not.toEqual(first[1]);
  },
);
