import { afterEach, beforeEach, expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { cdiEditsFor, cdiInventory } from "./registry.ts";

let root: string;
let directories: readonly string[];
beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), "muster-cdi-"));
  directories = [join(root, "etc"), join(root, "run")];
  mkdirSync(join(root, "etc"));
});
afterEach(() => rmSync(root, { recursive: true }));

const name = "example.com/gpu=0";
const specOf = (edits: string, more = "", kind = "example.com/gpu"): string =>
  `cdiVersion: 0.7.0\nkind: ${kind}\ndevices:\n- name: 0\n  containerEdits: ${edits}\n${more}`;
const plain = specOf("{ env: [A=1] }");

function write(file: string, text: string): void {
  mkdirSync(join(root, file, ".."), { recursive: true });
  writeFileSync(join(root, file), text);
}

function editsOf(...names: readonly string[]) {
  const result = cdiEditsFor(names, directories);
  return result.ok ? result.value : result.error.replaceAll(`${root}/`, "");
}

test.each([
  ["YAML", plain],
  ["a byte-order mark and CRLF", `\uFEFF${plain.replaceAll("\n", "\r\n")}`],
  [
    "null lists and annotations",
    specOf("{ env: [A=1], hooks: null }", "annotations: { a: b }\ncontainerEdits:\n"),
  ],
  ["a later minor version", plain.replace("0.7.0", "1.2.0")],
  [
    "JSON with tabs and escapes",
    '{\n\t"cdiVersion": "1.1.0",\n\t"kind": "example.com\\/gpu",\n\t"devices": [{"name":"0","containerEdits":{"env":["A\\u003d1"]}}]\n}',
  ],
])("a spec file with %s declares its device", (_what, text) => {
  write("etc/gpu.json", text);
  expect(editsOf(name)).toMatchObject({ env: ["A=1"] });
});

test.each<[string, string | ((path: string) => unknown)]>([
  ["expected a map with cdiVersion, kind and devices", ""],
  ["malformed JSON or YAML, or a repeated key, from line 1", '{"cdiVersion": "hunter2'],
  ["a repeated key, from line 5", specOf("{ env: [A=1], env: [A=2] }")],
  ["expected one YAML document", `${plain}---\n${plain}`],
  ["malformed JSON or YAML", "[".repeat(100_000)],
  ["cdiVersion: expected a version such as 1.1.0", plain.replace("0.7.0", "2.0.0")],
  ["kind: expected VENDOR/CLASS, such as nvidia.com/gpu", specOf("{ env: [A=1] }", "", "gpu")],
  ["devices is missing", "cdiVersion: 0.5.0\nkind: example.com/gpu"],
  ["devices: two devices have one name", `${plain}- { name: "0", containerEdits: { env: [A=2] } }`],
  ["devices.0.containerEdits: expected at least one edit", specOf("{}")],
  ["unknown field devices.0.containerEdits.sysctls", specOf("{ sysctls: [] }")],
  ["devices.0.containerEdits.env: expected Array", specOf("{ env: hunter2 }")],
  ["devices.0.containerEdits.env.0: expected NAME=value", specOf("{ env: [hunter2] }")],
  [
    "permissions: expected any of r, w and m, or none",
    specOf("{ deviceNodes: [{ path: /dev/a, permissions: x }] }"),
  ],
  ["hooks.0.path: expected an absolute path", specOf("{ hooks: [{ hookName: prestart, path: sh }] }")],
  ["larger than 1 MiB", `${plain}#${"-".repeat(1024 * 1024)}`],
  ["not a regular file", (path) => Bun.spawnSync(["mkfifo", path])],
  ["not a regular file", (path) => symlinkSync("/dev/zero", path)],
  ["not a regular file", (path) => mkdirSync(path)],
  ["no such file", (path) => symlinkSync("gone", path)],
])("an invalid file is reported with %j, and other files still count", (reason, content) => {
  write("etc/other.yaml", specOf("{ env: [A=1] }", "", "example.org/fpga"));
  if (typeof content === "string") write("etc/gpu.yaml", content);
  else content(join(root, "etc/gpu.yaml"));
  const error = editsOf(name);
  expect(error).toMatch(/^the CDI device example.com\/gpu=0 is not available: .* etc\/gpu.yaml is invalid/);
  expect(error).toContain(reason);
  expect(error).not.toContain("hunter2");
  expect(editsOf("example.org/fpga=0")).toMatchObject({ env: ["A=1"] });
});

test.each([
  ["uses intelRdt", "intelRdt: { closID: a }"],
  ["uses netDevices", "netDevices: [{ hostInterfaceName: eth1, name: net1 }]"],
  ["uses a FIFO as a device node", "deviceNodes: [{ path: /dev/a, type: p }]"],
  ["names /dev/gone, which is missing", "deviceNodes: [{ path: /dev/gone }]"],
  ["names /dev, which is not a device", "deviceNodes: [{ path: /dev/a, hostPath: /dev }]"],
  ["names /dev/null, which is a device of another type", "deviceNodes: [{ path: /dev/null, type: b }]"],
  [
    "names /dev/null, which has another major number now",
    "deviceNodes: [{ path: /dev/null, type: c, major: 60 }]",
  ],
  ["names /gone/libcuda.so, which is missing", "mounts: [{ hostPath: /gone/libcuda.so, containerPath: /a }]"],
  ["names /gone/hook, which is missing", "hooks: [{ hookName: createContainer, path: /gone/hook }]"],
])("a device whose file %s is unusable, and the file's other devices are usable", (reason, edits) => {
  write("etc/gpu.yaml", specOf(`{ ${edits} }`, "- { name: 1, containerEdits: { env: [A=1] } }"));
  expect(editsOf(name)).toContain(`etc/gpu.yaml ${reason}`);
  expect(cdiInventory(directories).usable).toEqual(["example.com/gpu=1"]);
});

test("the later directory wins, and files may appear, change and vanish", () => {
  expect(cdiInventory(directories)).toMatchObject({ usable: [], invalidFiles: [] });
  write("etc/gpu.yaml", plain);
  write("etc/gpu.yaml.bak", "ignored");
  for (const variable of ["A=2", "A=3"]) {
    write("run/gpu.yaml", specOf(`{ env: [${variable}] }`));
    expect(editsOf(name)).toMatchObject({ env: [variable] });
  }
  rmSync(join(root, "run"), { recursive: true });
  expect(editsOf(name)).toMatchObject({ env: ["A=1"] });
  expect(cdiInventory(directories)).toEqual({ usable: [name], unusable: new Map(), invalidFiles: [] });
});

test("a device that two files of one directory declare is unusable", () => {
  write("etc/a.yaml", plain);
  write("etc/b.json", plain);
  expect(editsOf(name)).toContain(
    "both etc/a.yaml and etc/b.json declare the same device; remove one of them",
  );
});

test("a file's own edits apply once, before those of its devices", () => {
  const common =
    "containerEdits: { env: [A=0, B=0], hooks: [{ hookName: prestart, path: /bin/sh, timeout: 5 }] }";
  write(
    "etc/gpu.yaml",
    `${plain}- { name: "1:0", containerEdits: { additionalGids: [0, 44, 44] } }\n${common}`,
  );
  const edits = editsOf(name, "example.com/gpu=1:0");
  expect(edits).toMatchObject({ hooks: { prestart: [{ path: "/bin/sh", timeout: 5 }] }, groups: [44] });
  expect(typeof edits === "string" ? edits : edits.env.toSorted()).toEqual(["A=1", "B=0"]);
});

test.each([
  ["hostPath: /dev/zero", { type: "c", major: 1, minor: 5, fileMode: 0o666, access: "rwm" }],
  ["type: b, major: 60, permissions: none", { type: "b", major: 60, minor: 0, access: "" }],
  ["hostPath: /dev/zero, fileMode: 0640, uid: 5, gid: 0", { fileMode: 0o640, uid: 5, gid: 0 }],
  ["hostPath: /dev/zero, fileMode: 8624, permissions: rw", { fileMode: 0o660, access: "rw" }],
])("a device node with %s is completed from the host", (fields, device) => {
  write("etc/gpu.yaml", specOf(`{ deviceNodes: [{ path: /dev/gpu0, ${fields} }] }`));
  expect(editsOf(name)).toMatchObject({ devices: [{ path: "/dev/gpu0", ...device }] });
});
