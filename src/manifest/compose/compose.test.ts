/**
 * Golden files in testdata hold input files (each after a `>>> NAME` line), a `----` line and the result.
 * Before the first file, `$ NAME=value` sets a shell variable, and `-p PROFILE` and `--build` are flags. All
 * `*compose*.yaml` files in the project directory are read in order. `REWRITE=1` regenerates the results;
 * review the diff before you commit it.
 */
import { describe, expect, test } from "bun:test";
import { readdirSync } from "node:fs";
import { join, resolve } from "node:path";
import { differences, secretPlaceholder } from "../differences.ts";
import { deploymentsIn } from "../../model/deployment/declaration.ts";
import { parseManifests } from "../../applying/manifests.ts";
import { formatPlace } from "../manifest.ts";
import { manifestText, shortManifest } from "../manifest-text.ts";
import { readCompose, type Composed } from "./compose.ts";
import { isComposeText } from "./files/detect.ts";
import { folder, inMemory } from "./testing/memory-host.ts";

function outcomeOf(input: string): string {
  const [head = "", ...parts] = input.split(/^>>> /m);
  const files = new Map(
    parts.map((part) => [
      resolve(folder, part.slice(0, part.indexOf("\n"))),
      part.slice(part.indexOf("\n") + 1),
    ]),
  );
  const env = Object.fromEntries(
    [...head.matchAll(/^\$ (\w+)=(.*)$/gm)].map(([, name, value]) => [name, value]),
  );
  const named = [...files].filter(([path]) => /^\/srv\/shop\/[^/]*compose[^/]*\.yaml$/.test(path));
  const read = readCompose(
    named.map(([path, text]) => ({ name: path.slice(folder.length + 1), text })),
    {
      build: /^--build$/m.test(head),
      profiles: [...head.matchAll(/^-p (.*)$/gm)].map((match) => match[1] ?? ""),
    },
    { ...inMemory(files, env), isOutside: /^--host$/m.test(head) },
  );
  return read.ok ? textOf(read.value) : read.error.map(lineOf).join("");
}

const lineOf = ({ message, path, ...place }: Composed["notes"][number]): string =>
  `${formatPlace(place)}: ${path === undefined ? "" : `${path}: `}${message}\n`;

function textOf({ specs, notes, missing, builds, blocked }: Composed): string {
  const written = specs.map((spec) => manifestText(shortManifest(spec))).join("---\n");
  // The exported manifests must declare the same specs, without the content of secrets.
  const again = parseManifests([{ text: written }], "elsewhere");
  expect(again).toMatchObject({ ok: true, value: specs.map(() => ({})) });
  for (const [at, spec] of deploymentsIn(again.ok ? again.value : []).entries())
    expect(differences(spec, specs[at] ?? spec).filter(({ after }) => after !== secretPlaceholder)).toEqual(
      [],
    );
  return [
    written,
    ...[...builds].map(([name, build]) => {
      const secrets = [...build.secrets].map(([id, content]) => `${id}=${Buffer.from(content).toString()}`);
      return `builds ${name}: ${JSON.stringify({ ...build, secrets })}\n`;
    }),
    ...notes.map((note) => `note: ${lineOf(note)}`),
    ...[...blocked].flatMap(([name, faults]) => faults.map((fault) => `blocks ${name}: ${lineOf(fault)}`)),
    ...missing.map(
      ({ path, file }) =>
        `makes ${path}${file === undefined ? "" : `, ${file.mode.toString(8)}: ${JSON.stringify(file.content)}`}\n`,
    ),
  ].join("");
}

describe("transcripts", () => {
  const testdata = join(import.meta.dir, "testdata");
  for (const name of readdirSync(testdata).toSorted())
    test(name, async () => {
      const path = join(testdata, name);
      const written = await Bun.file(path).text();
      const inputs = written.split(/^====\n/m).map((text) => text.split(/^----\n/m)[0] ?? "");
      const actual = inputs.map((input) => `${input}----\n${outcomeOf(input)}`).join("====\n");
      if (process.env["REWRITE"] === "1") await Bun.write(path, actual);
      else expect(actual).toBe(written);
    });
});

const shop =
  ">>> compose.yaml\nservices:\n  web:\n    image: nginx\n    environment:\n      GREETING: grüße\n";

test("line endings, byte-order marks and JSON syntax do not change the result", () => {
  const meant = outcomeOf(shop);
  expect(meant).toContain("GREETING: grüße");
  const [head = "", text = ""] = shop.split("compose.yaml\n");
  for (const other of [
    `\ufeff${text}`,
    text.replaceAll("\n", "\r\n"),
    text.replaceAll("\n", "\r"),
    JSON.stringify({ services: { web: { image: "nginx", environment: { GREETING: "grüße" } } } }),
  ])
    expect(outcomeOf(`${head}compose.yaml\n${other}`)).toBe(meant);
});

test("a Compose file is detected in any encoding and despite syntax errors", () => {
  const text = "services:\n  web:\n    image: nginx\n";
  const wide = Buffer.concat([Buffer.from([0xff, 0xfe]), Buffer.from(text, "utf16le")]);
  for (const written of [
    ...[text, Buffer.from(`${text}    user: größe\n`, "latin1"), wide],
    ...[text.replace("    ", "\t"), `\`\`\`yaml\n${text}`, `${text}    user: "a\n`],
  ])
    expect(isComposeText(written)).toBe(true);
  expect(isComposeText("name: services\nimage: x\n\tservices: y\n")).toBe(false);
});

test("a no-break space is reported with its position", () => {
  const output = outcomeOf(">>> compose.yaml\nservices:\n  web:\n    image:\u00a0nginx\n    user: a\n");
  expect(output).toBe(
    "compose.yaml:3:5: this line contains a no-break or wide space, which YAML does not treat as a space: retype it\n",
  );
});

test("a Latin-1 file is rejected at its first invalid byte", () => {
  const text = Buffer.from("services:\n  web:\n    image: nginx # größer\n", "latin1");
  const read = readCompose([{ name: "compose.yaml", text }], {}, inMemory(new Map()));
  expect(read.ok ? [] : read.error.map(lineOf)).toEqual([
    "compose.yaml:3:22: this character is not valid UTF-8\n",
  ]);
});

test("exponential expansion of aliases or variables is rejected quickly", () => {
  const lists = Array.from(
    { length: 12 },
    (_, level) => `x-${level + 1}: &a${level + 1} [${`*a${level},`.repeat(9)}]`,
  );
  const bomb = `>>> compose.yaml\nx-0: &a0 [x]\n${lists.join("\n")}\nservices: {a: {image: x}}\n`;
  expect(outcomeOf(bomb)).toContain("too many values after aliases are expanded");
  const doubled = Array.from({ length: 40 }, (_, level) => `A${level + 1}=$A${level}$A${level}`).join("\n");
  const growing = `>>> compose.yaml\nservices: {a: {image: x, command: $A40}}\n>>> .env\nA0=0123456789\n${doubled}\n`;
  expect(outcomeOf(growing)).toContain("the value of A15 has a variable that cannot be interpolated");
});

test("a project with more than 1000 services is rejected", () => {
  const services = Array.from({ length: 1_001 }, (_, index) => `  s${index}: {image: a}\n`);
  expect(outcomeOf(`>>> compose.yaml\nservices:\n${services.join("")}`)).toContain("1000 services at most");
});

test.each(["com", "a", "is", "size", "1"])(
  "the value %s of a variable does not garble a message",
  (value) => {
    const file = (size: string): string =>
      `$ TLD=${value}\n>>> compose.yaml\nservices: {a: {image: x, shm_size: "welcome.${size}"}}\n`;
    expect(outcomeOf(file("${TLD}"))).toBe(outcomeOf(file("org")).replace("org", "${TLD}"));
  },
);

test.each(["S3cret Wort", "wort"])("error messages never show the value %s of a variable", (secret) => {
  const fields = [
    ...["image", "restart", "user", "hostname", "working_dir", "stop_signal", "pull_policy", "network_mode"],
    ...[
      "stop_grace_period",
      "mem_limit",
      "cpus",
      "scale",
      "platform",
      "read_only",
      "init",
      "runtime",
      "shm_size",
    ],
  ].map((key) => `    ${key}: "$SECRET"`);
  const lists = [
    ...["ports", "volumes", "cap_add", "networks", "depends_on", "links", "tmpfs", "secrets", "configs"],
    ...["security_opt", "extra_hosts", "devices", "sysctls"],
  ].map((key) => `    ${key}: ["\${SECRET}"]`);
  const long = [
    ...[
      'ports: [{ target: "$SECRET", published: "$SECRET" }]',
      'volumes: [{ type: volume, source: "$SECRET", target: /a }]',
    ],
    ...[
      'secrets: [{ source: "$SECRET" }]',
      'ulimits: { nofile: "$SECRET" }',
      'healthcheck: { test: x, interval: "$SECRET" }',
    ],
  ].map((line) => `    ${line}`);
  const text = ["services:", "  a:", ...fields, ...lists, "  b:", "    image: x", ...long, ""].join("\n");
  const output = outcomeOf(`>>> compose.yaml\n${text}>>> .env\nSECRET="${secret}"\nOTHER="${secret}\n`);
  expect(output.split("\n").length).toBeGreaterThan(30);
  expect(output).not.toMatch(/S3cret|Wort/i);
});
