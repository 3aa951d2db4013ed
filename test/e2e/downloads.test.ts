/** A new user installs the release folder from a lab's web server, and creates a fleet. The tests run in order. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { version } from "../../package.json";
import { checkCodeSignature } from "../../scripts/code-signature.ts";
import { testRelease } from "../../scripts/release-address.ts";
import { canRun } from "../integration/machine-needs.ts";
import { isLong } from "../rounds.ts";
import { waitFor } from "../wait-for.ts";
import { missingTools, mustRun, releaseIfOld, run, type Ran } from "./binary.ts";
import { Fleet } from "./fleet.ts";
import { asNewUser, installCommand, releaseServer } from "./new-user.ts";
import { Laptop } from "./sshd.ts";

const project = join(import.meta.dir, "../..");
const inRelease = (name: string): string => join(testRelease.directory, name);
const digestOf = (name: string): string =>
  Bun.CryptoHasher.hash("sha256", readFileSync(inRelease(name)), "hex");
const { origin } = new URL(testRelease.url);
const linuxBinaries = ["muster-linux-arm64", "muster-linux-x64"];
const ownBinary = `muster-linux-${process.arch}`;
const programs = ["ssh", "sshd", "curl", "setpriv", "dh", "help2man", "npm"];

describe.skipIf(!canRun("downloads", [...missingTools(), ...programs]))("downloads", () => {
  let fleet: Fleet;
  let laptop: Laptop;
  let server: Bun.Subprocess;
  let www: string;
  const onSwitch = (): readonly string[] => ["nsenter", `--net=/run/netns/muster-${fleet.name}-sw`];
  const inHome = (path: string): string => join(laptop.home, path);
  const sh = (machine: string, script: string) => fleet.lab("exec", machine, "--", "sh", "-ec", script);

  function asUser(script: string, mirror = ""): Promise<Ran> {
    const variables = [`TMPDIR=${inHome("run")}`, `MUSTER_RELEASE_URL=${mirror && `${origin}/${mirror}`}`];
    return run([...onSwitch(), ...asNewUser(laptop.home, script, ...variables)]);
  }

  const install = (mirror?: string): Promise<Ran> => asUser(installCommand, mirror);

  /** Runs the client from source, with a folder of the web server as its release. Like on a Mac, it cannot copy itself. */
  function withoutOwnBinary(folder: string, ...args: readonly string[]): Promise<Ran> {
    const bytes = readFileSync(join(www, folder, ownBinary));
    const files = {
      [process.arch]: { digest: Bun.CryptoHasher.hash("sha256", bytes, "hex"), size: bytes.length },
    };
    const define = `--define=MUSTER_DOWNLOADS=${JSON.stringify({ url: `${origin}/${folder}`, files })}`;
    const client = [process.execPath, define, join(project, "src/main.ts")];
    return run([...onSwitch(), ...client, ...args], { ...laptop.environment(), no_proxy: "*" });
  }

  beforeAll(async () => {
    await releaseIfOld();
    fleet = await Fleet.up("down", 3, { empty: ["n1", "n2", "n3"] });
    laptop = await Laptop.beside(fleet, { installsMuster: false });
    await mustRun(["chmod", "711", fleet.directory]);
    await mustRun(["chown", "nobody", laptop.home, inHome("key"), inHome("run")]);
    www = join(fleet.directory, "www");
    for (const mirror of ["truncated", "altered"]) mkdirSync(join(www, mirror), { recursive: true });
    symlinkSync(testRelease.directory, join(www, "test-release"));
    for (const name of linuxBinaries) {
      const bytes = readFileSync(inRelease(name));
      writeFileSync(join(www, "truncated", name), bytes.subarray(0, 2 ** 20));
      writeFileSync(join(www, "altered", name), flipBit(bytes));
    }
    server = Bun.spawn([...onSwitch(), ...releaseServer(www)]);
    await waitFor("the web server responds", async () => (await asUser(`curl ${origin}`)).code === 0);
  });
  afterAll(async () => {
    server?.kill();
    await fleet?.down();
  });

  test("SHA256SUMS lists every other file, and no name has a tilde", async () => {
    const names = [
      ...["install.sh", `muster-${version}.tgz`, "muster-darwin-arm64", ...linuxBinaries, "muster.rb"],
      ...[`muster_${version}_amd64.deb`, `muster_${version}_arm64.deb`],
    ];
    expect(readdirSync(testRelease.directory).toSorted()).toEqual(["SHA256SUMS", ...names]);
    expect(
      await mustRun([
        "env",
        "--chdir",
        testRelease.directory,
        "LC_ALL=C",
        "sha256sum",
        "--check",
        "SHA256SUMS",
      ]),
    ).toBe(names.map((name) => `${name}: OK\n`).join(""));
  });

  test.each([
    ["amd64", "muster-linux-x64", "qemu-system-x86"],
    ["arm64", "muster-linux-arm64", "qemu-system-arm"],
  ])(
    "the package for %s has that architecture's binary and dependencies",
    async (architecture, binary, qemu) => {
      const file = inRelease(`muster_${version}_${architecture}.deb`);
      const control = await mustRun(["dpkg-deb", "--field", file]);
      expect(control).toContain(`\nArchitecture: ${architecture}\n`);
      expect(control).toMatch(/^Depends: libc6 \(>= 2\.28\), .*conmon/m);
      expect(control.match(/qemu-system-(arm|x86)/g)).toEqual([qemu]);
      const extract = 'dpkg-deb --fsys-tarfile "$0" | tar -xO ./usr/bin/muster | sha256sum';
      expect(await mustRun(["sh", "-c", extract, file])).toStartWith(digestOf(binary));
    },
  );

  test("the macOS client has the checksums of both Linux binaries, and the formula has its own", () => {
    const client = readFileSync(inRelease("muster-darwin-arm64"));
    for (const digest of linuxBinaries.map(digestOf)) expect(client.includes(digest)).toBe(true);
    expect(readFileSync(inRelease("muster.rb"), "utf8")).toContain(
      `sha256 "${digestOf("muster-darwin-arm64")}"`,
    );
  });

  test("no binary has the address of the tests, because users may install them from dist", () => {
    for (const name of [...linuxBinaries, "muster-darwin-arm64"])
      expect(readFileSync(inRelease(name)).includes(testRelease.url), name).toBe(false);
  });

  test("the check of the code signature fails for an altered or truncated macOS client", () => {
    const client = readFileSync(inRelease("muster-darwin-arm64"));
    expect(checkCodeSignature(client)).toBeGreaterThan(0);
    expect(() => checkCodeSignature(client.subarray(0, -1))).toThrow("does not end where the file ends");
    expect(() => checkCodeSignature(flipBit(client))).toThrow("has a wrong hash for page");
  });

  test("a truncated or altered download installs nothing, and leaves an earlier installation intact", async () => {
    expect((await install("truncated")).errors).toContain("has 1048576 bytes instead of");
    expect(readdirSync(inHome(".local/bin"))).toEqual([]);
    await asUser("printf '#!/bin/sh\\necho earlier' | install /dev/stdin ~/.local/bin/muster");
    for (const mirror of ["truncated", "altered"]) expect((await install(mirror)).code).toBe(1);
    expect((await asUser("ls -A ~/.local/bin; muster")).out).toBe("muster\nearlier\n");
  });

  test("an account without root or a clone installs the client", async () => {
    expect(await install()).toMatchObject({ code: 0, errors: "" });
    expect((await asUser("muster --version")).out).toStartWith(`${version} (`);
  });

  // The arm64 client has no checksums.
  test.if(process.arch === "x64")("the client sends an arm64 machine only the release's binary", async () => {
    // The fake cat prints the checksum of the upload, and fails.
    await sh(
      "n1",
      "cd /run/bin; echo 'echo Linux aarch64' >uname; echo 'sha256sum >&2; false' >cat; chmod +x *",
    );
    const add = async (mirror?: string) =>
      (await asUser("muster node add --new-fleet root@n1", mirror)).errors;
    expect(await add("truncated")).toMatch(/muster-linux-arm64 .*the server sent 1048576 bytes/);
    expect(await add("altered")).toMatch(/muster-linux-arm64 .*SHA-256 is not that of this release/);
    expect(await add()).toContain("next: pass --binary FILE");
    expect(await add("test-release")).toContain(digestOf("muster-linux-arm64"));
    expect(await sh("n1", "rm /run/bin/*; ls -A /usr/local/bin")).not.toContain("muster");
    expect(readdirSync(inHome("run"))).toEqual([]);
  });

  test("node add turns three machines without Muster into a fleet that serves a page", async () => {
    const added = await asUser("muster node add --new-fleet root@n1 root@n2");
    expect(added.code, added.errors).toBe(0);
    expect(added.errors).not.toContain("downloading");

    const third = await withoutOwnBinary("test-release", "node", "add", "root@n3");
    expect(third.errors).toContain(`from ${testRelease.url}/${ownBinary}\n`);
    expect(third.out).toContain("joined the fleet");
    await fleet.untilAllAlive();

    const site = readFileSync(join(project, "examples/site.yaml"), "utf8");
    writeFileSync(inHome("site.yaml"), site.replace("busybox:1.37", fleet.image));
    const applied = await asUser("muster apply -f ~/site.yaml --wait");
    expect(applied.code, applied.errors).toBe(0);
    for (const { address } of await fleet.status())
      await waitFor(`${address} serves the page`, async () =>
        (await asUser(`curl -fs --max-time 5 http://${address}:8080`)).out.startsWith("hello from"),
      );
  });

  test.if(isLong)(
    "node upgrade downloads one binary for all machines, which install.sh does not replace",
    async () => {
      await Bun.write(join(www, "next", ownBinary), [readFileSync(inRelease(ownBinary)), "\n"]);
      const { code, errors } = await withoutOwnBinary("next", "node", "upgrade", "root@n2", "root@n3");
      expect(code, errors).toBe(0);
      expect(errors.match(/downloading/g)).toHaveLength(1);
      for (const machine of ["n2", "n3"])
        await sh(machine, `cmp /usr/local/bin/muster ${join(www, "next", ownBinary)}`);
      await expect(sh("n2", inRelease("install.sh"))).rejects.toThrow(
        "an agent on this machine uses /usr/local/bin/muster",
      );
    },
  );
});

/** Changes one bit in the middle of a file, in place. */
function flipBit(bytes: Buffer): Buffer {
  const middle = bytes.length >> 1;
  bytes.writeUInt8(bytes.readUInt8(middle) ^ 1, middle);
  return bytes;
}
