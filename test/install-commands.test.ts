/**
 * Tests that the project's install commands remove no package. Real apt simulates each command against a
 * private package database, whose stand-ins have the relations of Docker CE's and Debian's packages.
 */
import { afterAll, describe, expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { installMissingPackages } from "../src/client/provisioning/cloud-init.ts";
import { installAdvice, unattendedInstall } from "../src/doctor/packages.ts";
import { runProgram } from "../src/linux/run-program.ts";
import { hasPrograms } from "./integration/machine-needs.ts";
import { list } from "./tree.ts";

const project = join(import.meta.dir, "..");
const work = mkdtempSync(join(tmpdir(), "muster-apt-"));
afterAll(() => rmSync(work, { recursive: true }));

const find = (path: string, pattern: RegExp): string =>
  pattern.exec(readFileSync(join(project, path), "utf8"))?.[0] ?? "";

/** Each entry is a package's name, followed by lines with its relations. */
const dockerCe = [
  "containerd.io\nProvides: containerd, runc\nConflicts: containerd, runc\nReplaces: containerd, runc",
  "docker-ce\nDepends: containerd.io",
];
const timeDaemon = "Provides: time-daemon\nConflicts: time-daemon";
const available = [
  ..."apparmor ca-certificates catatonit conmon crun curl iproute2 nftables procps runc wireguard-tools".split(
    " ",
  ),
  `systemd-timesyncd\n${timeDaemon}`,
  `muster\n${find("packaging/debian/control", /^Depends:.*(?=\nSuggests:)/ms).replaceAll(/\$\{.*\},\s*/g, "")}`,
];

/** Returns the output of a script on a machine that has only these packages, these programs and apt-get. */
async function simulate(
  script: string,
  installed: readonly string[],
  programs: readonly string[] = [],
): Promise<string> {
  const root = mkdtempSync(join(work, "root-"));
  for (const folder of ["bin", "etc/apt/apt.conf.d", "var/lib/apt/lists/partial", "var/cache/apt"])
    mkdirSync(join(root, folder), { recursive: true });
  const write = (path: string, text: string): void => writeFileSync(join(root, path), text, { mode: 0o755 });
  const index = (packages: readonly string[], fields: string): string =>
    packages.map((entry) => `Package: ${entry}\nVersion: 1\nArchitecture: all\n${fields}\n\n`).join("");
  write("status", index(installed, "Status: install ok installed"));
  write("Packages", index(available, "Filename: none.deb\nSize: 1"));
  write("apt.conf", `Dir "${root}"; Dir::State::status "${root}/status";\n`);
  write(
    "bin/apt-get",
    `#!/bin/sh\nexec ${Bun.which("apt-get")} --simulate --with-source "${root}/Packages" "$@"\n`,
  );
  for (const program of programs) write(`bin/${program}`, "");
  const env = { PATH: join(root, "bin"), APT_CONFIG: join(root, "apt.conf") };
  const { stdout, stderr } = await runProgram(["/bin/sh", "-c", script], { env, timeoutMs: 60_000 });
  return stdout + stderr;
}

describe.skipIf(!hasPrograms("install commands", ["apt-get"]))("with apt", () => {
  const server = [...dockerCe, `chrony\n${timeDaemon}`];
  const cloudInit = installMissingPackages.join("\n");

  test("installing runc by name removes the stand-in for Docker CE", async () => {
    expect(await simulate("apt-get install runc", server)).toContain("Remv docker-ce");
  });

  test.each([
    ["the package", "apt-get install muster"],
    ["the manual's command", find("docs/reference/install.md", /^apt-get .*conmon.*/m)],
    ["the Packer example", find("examples/cloud/image.pkr.hcl", /apt-get .*conmon[^"]*/)],
    ["cloud-init", cloudInit],
  ])("%s installs the tools, and runc only without Docker CE", async (_name, script) => {
    const besideDocker = await simulate(script, server, ["runc"]);
    for (const name of [
      "apparmor",
      "catatonit",
      "conmon",
      "iproute2",
      "nftables",
      "procps",
      "wireguard-tools",
    ])
      expect(besideDocker).toContain(`Inst ${name} `);
    expect(besideDocker).not.toMatch(/Remv|Inst runc/);
    expect(await simulate(script, [])).toContain("Inst runc ");
  });

  const advice = installAdvice(["debian"], ["runtime"]);
  test.each([
    ["doctor's advice for a runtime", advice],
    ["doctor's advice for a time daemon", installAdvice(["debian"], ["time"])],
    ["node add", unattendedInstall(["debian"], [{ advice }])?.script ?? ""],
    ["cloud-init", cloudInit],
  ])("%s fails if it would remove a package", async (_name, script) => {
    expect(await simulate(script, server)).toContain("remove is disabled");
  });
});

test("every apt command for a user's machine has --no-remove", () => {
  const lines = list("README.md", "{docs,examples,packaging,scripts,src}/**")
    .filter((path) => !/(\.test\.ts|Dockerfile)$/.test(path))
    .flatMap((path) =>
      readFileSync(join(project, path), "utf8")
        .split("\n")
        .filter((line) => /\bapt(-get)? (-\S+ )*(install|satisfy) /.test(line))
        .map((line) => `${path}: ${line}`),
    );
  expect(lines).not.toBeEmpty();
  expect(lines.filter((line) => !line.includes("--no-remove"))).toEqual([]);
});
