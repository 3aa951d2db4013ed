import { afterAll, beforeAll, expect, test } from "bun:test";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { waitFor } from "../../../../../test/wait-for.ts";
import type { ContainerSpec } from "../../../../ports/container-runtime.ts";
import { configText } from "../config/serialize.ts";
import { AppArmor, type AppArmorOptions } from "./apparmor.ts";

const spec: ContainerSpec = {
  id: "web-0",
  labels: {},
  layers: ["/layers/1"],
  args: ["/bin/true"],
  env: [],
  workingDirectory: "",
  user: "",
  hostname: "web-0",
  cpuMillis: 0,
  memoryBytes: 0,
};

let directory: string;
let warnings: unknown[];
const log = { warn: (_message: string, fields: unknown) => warnings.push(fields) };

beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), "muster-apparmor-"));
  writeFileSync(join(directory, "on"), "Y\n");
  writeFileSync(join(directory, "off"), "N\n");
});
afterAll(() => rmSync(directory, { recursive: true }));

/** Fakes AppArmor, with one file for the loaded profiles and one that counts the loads. */
function kernel(enabled: string): AppArmorOptions {
  warnings = [];
  const profiles = join(directory, "profiles");
  rmSync(profiles, { force: true });
  const load = `cat > ${directory}/text && echo "muster-container (enforce)" > ${profiles}; echo >> ${directory}/loads`;
  writeFileSync(join(directory, "loads"), "");
  return { enabled: join(directory, enabled), profiles, parser: ["sh", "-c", load] };
}

const loads = (): number => readFileSync(join(directory, "loads"), "utf8").length;

test("the profile is loaded once, and again after it has been unloaded", async () => {
  const options = kernel("on");
  const appArmor = new AppArmor({ log }, options);
  const both = [appArmor.profileFor(spec, []), appArmor.profileFor(spec, [])];
  expect(await Promise.all(both)).toEqual(["muster-container", "muster-container"]);
  expect(loads()).toBe(1);
  writeFileSync(options.profiles, "docker-default (enforce)\n");
  expect(await appArmor.profileFor(spec, [])).toBe("muster-container");
  expect([loads(), warnings]).toEqual([2, [{ profile: "muster-container" }]]);
});

test("a new agent replaces a loaded profile before any container starts", async () => {
  const options = kernel("on");
  writeFileSync(options.profiles, "muster-container (enforce)\n");
  const appArmor = new AppArmor({ log }, options);
  await waitFor("the profile is replaced", () => loads() === 1);
  expect(await appArmor.profileFor(spec, [])).toBe("muster-container");
  expect([loads(), warnings]).toEqual([1, []]);
});

test("a restarted agent restores the profile once, and only for containers that use it", async () => {
  const appArmor = new AppArmor({ log }, kernel("on"));
  const config = join(directory, "config.json");
  writeFileSync(config, configText({ process: {} }));
  await appArmor.restoreFor({ config });
  expect(loads()).toBe(0);
  writeFileSync(config, configText({ process: { apparmorProfile: "muster-container" } }));
  await Promise.all([appArmor.restoreFor({ config }), appArmor.restoreFor({ config })]);
  await appArmor.restoreFor({ config });
  expect([loads(), warnings.length]).toEqual([1, 1]);
});

test("no profile is applied if it would block requested privileges", async () => {
  const appArmor = new AppArmor({ log }, kernel("on"));
  const inSys = {
    kind: "bind",
    source: "/sys/class/gpio",
    target: "/sys/class/gpio",
    readOnly: false,
  } as const;
  expect(await appArmor.profileFor(spec, ["CAP_SYS_ADMIN"])).toBeUndefined();
  for (const more of [{ privileged: true }, { allSystemCalls: true }, { mounts: [inSys] }] as const)
    expect(await appArmor.profileFor({ ...spec, ...more }, [])).toBeUndefined();
  expect(loads()).toBe(0);
});

test("no profile is loaded if the kernel has AppArmor disabled", async () => {
  for (const enabled of ["off", "missing"])
    expect(await new AppArmor({ log }, kernel(enabled)).profileFor(spec, [])).toBeUndefined();
  expect([loads(), warnings]).toEqual([0, []]);
});

test("if the profile cannot be loaded, containers start without it and one warning is logged", async () => {
  const lacking = { ...kernel("on"), parser: ["muster-no-parser"] } as const;
  const appArmor = new AppArmor({ log }, lacking);
  expect(await appArmor.profileFor(spec, [])).toBeUndefined();
  expect(await appArmor.profileFor(spec, [])).toBeUndefined();
  expect(warnings).toEqual([{ error: expect.stringContaining("muster-no-parser is not installed") }]);
  const refusing = { ...kernel("on"), parser: ["sh", "-c", "echo no room >&2; exit 1"] } as const;
  expect(await new AppArmor({ log }, refusing).profileFor(spec, [])).toBeUndefined();
  expect(warnings).toEqual([{ error: "no room" }]);
});
