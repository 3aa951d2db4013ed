import { describe, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { hostname, tmpdir } from "node:os";
import { join } from "node:path";
import { parseAddress, parseBind, parseLabel, parseListen, parseRegistry } from "../../terminal/flags.ts";
import { environmentConfig, flagsConfig, settingNames, type UpConfig } from "./up-config.ts";
import { parseUpConfig } from "./up-file.ts";
import { defaultLayer, mergeLayers, nodeOptions, shownSettings, withInvite } from "./up-settings.ts";

function configOf(text: string) {
  const config = parseUpConfig(text, "up.yaml");
  if (!config.ok) throw new Error(JSON.stringify(config.error));
  return config.value;
}

function environmentOf(env: Record<string, string>) {
  const config = environmentConfig(env);
  if (!config.ok) throw new Error(JSON.stringify(config.error));
  return config.value;
}

/** Returns the node options merged from a file, the environment and flags. */
function optionsOf(file: UpConfig, environment: UpConfig = {}, flags: UpConfig = {}) {
  return nodeOptions(settingsOf(file, environment, flags).config, "/d");
}

function settingsOf(file: UpConfig, environment: UpConfig = {}, flags: UpConfig = {}) {
  return mergeLayers([
    defaultLayer(),
    { name: "up.yaml", config: file },
    { name: "environment", config: environment },
    { name: "flag", config: flags },
  ]);
}

describe("node settings", () => {
  test("the defaults are sufficient", () => {
    expect(optionsOf({})).toMatchObject({
      dataDirectory: "/d",
      listen: "[::]:7440",
      join: [],
      name: hostname(),
      labels: {},
      plainHttpRegistries: [],
      registryMirrors: {},
      encryption: "auto",
      logLevel: "info",
      logFormat: "json",
    });
  });

  test("the file overrides defaults, the environment overrides the file, and flags override both", () => {
    const file = configOf("zone: a\ncpu: 1500m\nlabels: [disk=ssd, rack=1]\n");
    expect(optionsOf(file)).toMatchObject({
      listen: "[::]:7440",
      zone: "a",
      cpuMillis: 1500,
      labels: { disk: "ssd", rack: "1" },
    });
    const environment = environmentOf({
      MUSTER_ZONE: "b",
      MUSTER_CPU: "500m",
      MUSTER_LABELS: "rack=2, row=9",
    });
    const flags = { cpu: 1000, labels: ["rack=3"], join: ["h:1", "i:2"] };
    expect(optionsOf(file, environment, flags)).toMatchObject({
      zone: "b",
      cpuMillis: 1000,
      labels: { disk: "ssd", rack: "3", row: "9" },
      join: ["h:1", "i:2"],
    });
  });

  test("each setting shows its origin, and the invite is hidden", () => {
    const shown = shownSettings(
      settingsOf(
        configOf("zone: a\ninvite: hunter2\nlabels: [disk=ssd]\n"),
        environmentOf({ MUSTER_ZONE: "b" }),
        {
          memory: 2 ** 30,
          labels: ["rack=1"],
        },
      ),
    );
    const from = (name: string) => shown.find(({ setting }) => setting === name);
    expect(from("zone")).toEqual({ setting: "zone", value: "b", from: "environment" });
    expect(from("memory")).toEqual({ setting: "memory", value: "1Gi", from: "flag" });
    expect(from("labels")).toEqual({ setting: "labels", value: "disk=ssd,rack=1", from: "up.yaml, flag" });
    expect(from("listen")).toEqual({ setting: "listen", value: "[::]:7440", from: "default" });
    expect(from("invite")).toEqual({ setting: "invite", value: "(hidden)", from: "up.yaml" });
    expect(shown.map(({ setting }) => setting)).toEqual([...settingNames]);
  });

  test("the environment can set everything that a file can", () => {
    const environment = environmentOf({
      MUSTER_NAME: "n1",
      MUSTER_LISTEN: "10.0.0.1",
      MUSTER_JOIN: "h,i:2",
      MUSTER_PLAIN_HTTP_REGISTRIES: "r:5000",
      MUSTER_REGISTRY_MIRRORS: "docker.io=m:5000,docker.io=n",
      MUSTER_IMAGE_DISK_HIGH: "90%",
      MUSTER_API_PORT: "8080",
      MUSTER_LOG_LEVEL: "debug",
      MUSTER_LOG_FORMAT: "text",
      MUSTER_ADVERTISE: "",
      MUSTER_DATA_DIR: "/elsewhere",
    });
    expect(environment).toEqual({
      name: "n1",
      listen: "10.0.0.1:7440",
      join: ["h:7440", "i:2"],
      plainHttpRegistries: ["r:5000"],
      registryMirrors: ["docker.io=m:5000", "docker.io=n"],
      imageDiskHigh: 90,
      apiPort: 8080,
      logLevel: "debug",
      logFormat: "text",
    });
  });

  test("a flag, a variable and a file entry yield the same setting", () => {
    const texts = {
      listen: "10.0.0.1",
      cpu: "500m",
      apiPort: "8080",
      labels: ["a=1", "b="],
      join: ["h", "i:2"],
      registryMirrors: ["docker.io=m:5000", "docker.io=n"],
    };
    const flags = flagsConfig(texts);
    const variables = Object.entries(texts).map(([name, text]) => [
      `MUSTER_${name.replace(/[A-Z]/, "_$&").toUpperCase()}`,
      String(text),
    ]);
    expect(flags).toEqual({ ok: true, value: configOf(JSON.stringify(texts)) });
    expect(flags).toEqual({ ok: true, value: environmentOf(Object.fromEntries(variables)) });
  });

  test("mirrors are grouped by registry in order, and invalid values are rejected", () => {
    const file = "registryMirrors: [docker.io=m:5000, ghcr.io=m:5000, docker.io=n]\nimageDiskLow: 70\n";
    expect(optionsOf(configOf(file))).toMatchObject({
      registryMirrors: { "docker.io": ["m:5000", "n"], "ghcr.io": ["m:5000"] },
      imageDiskLowPercent: 70,
    });
    for (const text of ["registryMirrors: [docker.io]", "registryMirrors: [a=https://b]", "imageDiskHigh: 0"])
      expect(parseUpConfig(`${text}\n`, "f").ok).toBe(false);
  });

  test("imageDiskLow above imageDiskHigh is rejected, and the error names the setting", () => {
    const file = parseUpConfig("imageDiskHigh: 70%\nimageDiskLow: 80%\n", "up.yaml");
    const environment = environmentConfig({ MUSTER_IMAGE_DISK_HIGH: "70", MUSTER_IMAGE_DISK_LOW: "80" });
    const message = expect.stringContaining("80 % is above imageDiskHigh (70 %)");
    expect(file).toMatchObject({ error: { places: [{ path: "imageDiskLow", line: 2, message }] } });
    expect(environment).toMatchObject({ error: { places: [{ path: "MUSTER_IMAGE_DISK_LOW", message }] } });
    expect(configOf("imageDiskHigh: 70%\nimageDiskLow: 70%\n")).toEqual({
      imageDiskHigh: 70,
      imageDiskLow: 70,
    });
  });

  test("disk thresholds that conflict across layers are rejected with their origins, and a default one is lowered", () => {
    const crossed = () =>
      settingsOf(configOf("imageDiskHigh: 50\n"), environmentOf({ MUSTER_IMAGE_DISK_LOW: "80" }));
    expect(crossed).toThrow("imageDiskLow (80 %, environment) is above imageDiskHigh (50 %, up.yaml)");
    expect(() => settingsOf(configOf("imageDiskLow: 99\n"))).toThrow("above imageDiskHigh (95 %, default)");
    expect(optionsOf(configOf("imageDiskHigh: 50\n"))).toMatchObject({
      imageDiskHighPercent: 50,
      imageDiskLowPercent: 50,
    });
  });

  test("all invalid and unknown environment variables are reported together", () => {
    const config = environmentConfig({ MUSTER_LISTN: "x", MUSTER_CPU: "much", MUSTER_QQ: "1", PATH: "/bin" });
    expect(config.ok).toBe(false);
    if (config.ok) return;
    expect(config.error.places?.map(({ path, message }) => [path, message])).toEqual([
      ["MUSTER_LISTN", "is not a known setting; did you mean MUSTER_LISTEN?"],
      ["MUSTER_QQ", "is not a known setting"],
      ["MUSTER_CPU", '"much" is not an amount of CPU such as 500m, 0.5 or 2'],
    ]);
  });

  test("a later layer's invite overrides an invite file, and both in one layer are an error", () => {
    const file = configOf("inviteFile: /gone\n");
    expect(optionsOf(file, environmentOf({ MUSTER_INVITE: "env" })).invite).toBe("env");
    expect(optionsOf(file, environmentOf({ MUSTER_INVITE: "env" }), { invite: "flag" }).invite).toBe("flag");
    expect(parseUpConfig("invite: a\ninviteFile: b\n", "up.yaml").ok).toBe(false);
    expect(environmentConfig({ MUSTER_INVITE: "a", MUSTER_INVITE_FILE: "b" }).ok).toBe(false);
  });

  test("an invite file may contain comments, and a missing or endless file is named in the error", async () => {
    const read = (inviteFile: string) => withInvite({ inviteFile }, new AbortController().signal);
    const directory = mkdtempSync(join(tmpdir(), "muster-up-"));
    try {
      const path = join(directory, "invite");
      writeFileSync(path, "# for rack 2\n\nmuster1.a.b\n");
      expect((await read(path)).invite).toBe("muster1.a.b");
      writeFileSync(path, "# for rack 2\n");
      await expect(read(path)).rejects.toThrow("contains no invite");
      await expect(read(`${path}.gone`)).rejects.toThrow(`${path}.gone`);
      await expect(read("/dev/zero")).rejects.toThrow("/dev/zero is larger than 8 MiB");
    } finally {
      rmSync(directory, { recursive: true });
    }
  });

  test("an unknown setting is named with its line", () => {
    const config = parseUpConfig("zone: a\nlisten: 1:2:x\nlable: [a=b]\n", "up.yaml");
    expect(config).toMatchObject({
      ok: false,
      error: {
        places: [
          { file: "up.yaml", line: 2, column: 9, path: "listen" },
          { file: "up.yaml", line: 3, column: 1, message: 'unknown field "lable"; did you mean labels?' },
        ],
      },
    });
  });

  test("an empty file sets nothing, and two documents are an error", () => {
    expect(configOf("# nothing\n")).toEqual({});
    expect(parseUpConfig("zone: a\n---\nzone: b\n", "up.yaml").ok).toBe(false);
  });
});

describe("flags", () => {
  test("addresses are parsed and get the default port", () => {
    const values = [
      "10.0.0.1",
      "10.0.0.1:1",
      "host.example",
      "[fd00::1]:7",
      "[fd00::1]",
      "fd00::1",
      "::1",
      "[::]:0",
    ];
    expect(values.map(parseAddress)).toEqual(
      [
        "10.0.0.1:7440",
        "10.0.0.1:1",
        "host.example:7440",
        "[fd00::1]:7",
        "[fd00::1]:7440",
        "[fd00::1]:7440",
        "[::1]:7440",
        "[::]:0",
      ].map((value) => ({ ok: true as const, value })),
    );
    expect(parseBind("7441")).toEqual({ ok: true, value: "[::]:7441" });
    expect([parseAddress("7441").ok, parseListen("7441").ok, parseBind("70000").ok]).toEqual([
      false,
      false,
      false,
    ]);
    for (const text of ["", ":1", "h:70000", "h:x", "http://h", "a b", "[::1", "h:1:2"])
      expect([text, parseAddress(text).ok]).toEqual([text, false]);
  });

  test("labels and registries are validated", () => {
    expect(parseLabel("disk=ssd")).toEqual({ ok: true, value: ["disk", "ssd"] });
    expect(parseLabel("gone=")).toEqual({ ok: true, value: ["gone", ""] });
    for (const text of ["x", "=x", "a b=c", "a=b=c"]) expect(parseLabel(text).ok).toBe(false);
    expect(parseRegistry("127.0.0.1:5000").ok).toBe(true);
    expect(parseRegistry("http://127.0.0.1:5000").ok).toBe(false);
  });
});
