/**
 * Golden files in testdata hold an input, a `----` line and the result. `REWRITE=1` regenerates them; review
 * the diff before you commit it.
 */
import { describe, expect, test } from "bun:test";
import { cpuMsOf } from "../../test/cpu-time.ts";
import { rounds } from "../../test/rounds.ts";
import * as fc from "fast-check";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import type { Problem } from "../model/problems/problem.ts";
import { parseManifests } from "../applying/manifests.ts";
import { formatPlace } from "./manifest.ts";
import { everyField, manualOfSpec, shortFormNames } from "./manual.ts";

const testdata = join(import.meta.dir, "testdata");

function outcomeOf(text: string): string {
  const outcome = parseManifests([{ file: "in.yaml", text }], "default");
  if (outcome.ok) return outcome.value.map(({ spec }) => `${JSON.stringify(spec, undefined, 1)}\n`).join("");
  return formatPlaces(outcome.error);
}

function formatPlaces(problem: Problem): string {
  return (problem.places ?? [])
    .map(
      (place) =>
        `${formatPlace(place)}: ${place.path === undefined ? "" : `${place.path}: `}${place.message}\n`,
    )
    .join("");
}

describe("transcripts", () => {
  for (const name of readdirSync(testdata)
    .filter((file) => file.endsWith(".txt"))
    .toSorted())
    test(name, async () => {
      const path = join(testdata, name);
      const written = await Bun.file(path).text();
      const inputs = written.split(/^====\n/m).map((text) => text.split(/^----\n/m)[0] ?? "");
      const actual = inputs.map((input) => `${input}----\n${outcomeOf(input)}`).join("====\n");
      if (process.env["REWRITE"] === "1") await Bun.write(path, actual);
      else expect(actual).toBe(written);
    });
});

test("line endings and byte-order marks do not change the result", () => {
  const text = "name: a\nimage: x\n---\nname: b\nimage: y\n";
  const meant = outcomeOf(text);
  expect(meant).toContain('"name": "b"');
  for (const other of [
    text.replaceAll("\n", "\r"),
    text.replaceAll("\n", "\r\n"),
    `\ufeff${text.replace("---\n", "\ufeff---\n\ufeff")}`,
  ])
    expect(outcomeOf(other)).toBe(meant);
});

test("an alias resolves to the closest preceding anchor of its name", () => {
  const env = "env: {A: &a x, B: &b *a , C: &a y, D: *a}";
  const text = `name: a\nimage: x\n${env.replace("&b *a ", "*a ")}\nlabels: {e: *a}\n`;
  const outcome = outcomeOf(text);
  for (const pair of ['"B": "x"', '"D": "y"', '"e": "y"']) expect(outcome).toContain(pair);
});

test("the error for a deployment declared in two files gives both positions", () => {
  const text = "name: web\nimage: nginx\n";
  const outcome = parseManifests(
    [
      { file: "a.yaml", text },
      { file: "b.yaml", text: `namespace: default\n${text}` },
    ],
    "default",
  );
  if (outcome.ok) throw new Error("accepted");
  expect(formatPlaces(outcome.error)).toBe(
    "b.yaml:2:7: name: default/web is declared a second time, first at a.yaml:1:7\n",
  );
});

test("a duplicate name is reported together with the other errors of either deployment", () => {
  const right = "name: web\nimage: nginx\n";
  const wrong = `${right}replicas: x\n`;
  const replicas = '"x" is not a whole number';
  expect(outcomeOf(`${right}---\n${wrong}`)).toBe(
    "in.yaml:4:7: name: default/web is declared a second time, first at in.yaml:1:7\n" +
      `in.yaml:6:11: replicas: ${replicas}\n`,
  );
  expect(outcomeOf(`${wrong}---\n${right}`)).toBe(
    `in.yaml:3:11: replicas: ${replicas}\n` +
      "in.yaml:5:7: name: default/web is declared a second time, first at in.yaml:1:7\n",
  );
  // These documents have an invalid namespace or are not deployments.
  for (const other of ["name: web\nimage: x\nnamespace: A B\n", "name: web\nservices: {}\n"])
    expect(outcomeOf(`${right}---\n${other}`)).not.toContain("second time");
});

test("with many errors, the first 50 are shown and all are counted", () => {
  const text = Array.from({ length: 60 }, (_, key) => `bad${key}: 1\n`).join("");
  const outcome = parseManifests([{ file: "in.yaml", text }], "default");
  if (outcome.ok) throw new Error("accepted");
  expect(outcome.error.message).toBe("62 errors in in.yaml, the first 50 of them below; nothing was changed");
  expect(outcome.error.places).toHaveLength(50);
});

test("an alias bomb is rejected without being expanded", () => {
  const levels = Array.from(
    { length: 12 },
    (_, level) => `l${level + 1}: &l${level + 1} [${Array(10).fill(`*l${level}`).join(", ")}]`,
  );
  const text = ["name: web", "image: nginx", "l0: &l0 [x, x, x]", ...levels].join("\n");
  // Expanding all 10^12 values would never finish.
  expect(outcomeOf(text)).toContain("the file has too many values after aliases are expanded");
});

test("a recursive alias is rejected", () => {
  expect(outcomeOf("name: web\nimage: nginx\ncommand: &a [*a]\n")).toContain("deep");
});

test("a file in UTF-16 is read by its byte-order mark", () => {
  const text = "name: a\nimage: x\nenv: {GREETING: grüße}\n";
  const little = Buffer.from(`\ufeff${text}`, "utf16le");
  const specsOf = (source: string | Uint8Array) => parseManifests([{ text: source }], "default");
  for (const bytes of [little, Buffer.from(little).swap16()]) expect(specsOf(bytes)).toEqual(specsOf(text));
});

test("invalid text bytes are reported at their position", () => {
  const refusalOf = (...bytes: readonly number[]): string => {
    const text = Buffer.concat([Buffer.from("name: web\nimage: caf"), Buffer.from(bytes)]);
    const outcome = parseManifests([{ file: "in.yaml", text }], "default");
    return outcome.ok ? "none" : formatPlaces(outcome.error);
  };
  expect(refusalOf()).toBe("none");
  expect(refusalOf(0xe9, 0x0a)).toBe("in.yaml:2:11: this character is not valid UTF-8\n");
  expect(refusalOf(0x0a, 0x0a, 0xc3)).toBe("in.yaml:4:1: this character is not valid UTF-8\n");
  expect(refusalOf(0x00)).toBe(
    "in.yaml:2:11: this is not a text file: a manifest must be YAML or JSON in UTF-8\n",
  );
  // A literal replacement character is valid input.
  expect(refusalOf(0x0a, 0x23, 0xef, 0xbf, 0xbd)).toBe("none");
});

test("parsing time grows linearly with the size of a map", () => {
  const costOf = (keys: number): number => {
    const text = `name: web\nimage: nginx\nenv:\n${Array.from({ length: keys }, (_, key) => `  K${key}: x\n`).join("")}`;
    return cpuMsOf(() => expect(outcomeOf(text)).toContain("K1"));
  };
  // The first run warms the parser up.
  costOf(1000);
  const shortMs = Math.max(5, costOf(1000));
  expect(costOf(16_000)).toBeLessThan(16 * 4 * shortMs);
});

test("deep nesting and long files are refused", () => {
  expect(outcomeOf(`command: ${"[".repeat(20_000)}`)).toMatch(
    /^in.yaml:1:\d+: the file is nested too deeply\n$/,
  );
  expect(outcomeOf("[".repeat(100_000))).toContain("in.yaml:1");
  expect(outcomeOf(`command: ${"[".repeat(5000)}${"]".repeat(5000)}\n`)).toContain("in.yaml:1");
  expect(outcomeOf("#".repeat(1024 * 1024 + 1))).toContain("larger than 1 MiB");
});

describe("parsing returns a spec or an error with a position", () => {
  const check = (text: string): void => {
    const outcome = parseManifests([{ file: "in.yaml", text }], "default");
    if (outcome.ok) {
      // A successful parse yields at least one spec.
      expect(outcome.value.length).toBeGreaterThan(0);
      return;
    }
    const places = outcome.error.places ?? [];
    expect(places.length).toBeGreaterThan(0);
    for (const place of places) {
      expect(place.line).toBeGreaterThanOrEqual(1);
      expect(place.column).toBeGreaterThanOrEqual(1);
      expect(place.message.length).toBeGreaterThan(0);
    }
  };
  const scalar = fc.oneof(
    fc.string({ maxLength: 12 }),
    fc.constantFrom(
      "web",
      "nginx:1.27",
      "3",
      "-1",
      "500m",
      "64Mi",
      "8080:80/tcp",
      "A=1",
      "10s",
      "true",
      "/srv",
      "data:/data:ro",
      "tmpfs:/run:1Mi",
      "8080/healthz",
      "SIGINT",
      "NET_ADMIN",
      "0644",
      "~",
      "null",
      "{}",
      "*a",
      "&a x",
      "!!int 3",
      "<<",
    ),
    fc.integer(),
    fc.double(),
    fc.boolean(),
    fc.constant(null),
  );
  const key = fc.oneof(
    fc.constantFrom(
      ...new Set(everyField(manualOfSpec()).map(({ name }) => name)),
      ...shortFormNames,
      "__proto__",
      "constructor",
    ),
    fc.string({ maxLength: 8 }),
  );
  const { value } = fc.letrec((tie) => ({
    value: fc.oneof(
      { maxDepth: 4 },
      scalar,
      fc.array(tie("value"), { maxLength: 4 }),
      fc.dictionary(key, tie("value"), { maxKeys: 6 }),
    ),
  }));

  test("for any text", async () => {
    await fc.assert(fc.property(fc.string({ maxLength: 200, unit: "binary" }), check), {
      numRuns: rounds(80, 800),
    });
  });

  test("for any YAML-like text", async () => {
    const piece = fc.oneof(
      key,
      scalar.map(String),
      fc.constantFrom(
        ": ",
        "\n",
        "\n  ",
        "- ",
        "[",
        "]",
        "{",
        "}",
        ", ",
        "---\n",
        "&a ",
        "*a",
        "'",
        '"',
        "|\n",
        "# ",
        "\t",
        "? ",
        "%YAML 1.1\n",
      ),
    );
    await fc.assert(
      fc.property(fc.array(piece, { maxLength: 40 }), (pieces) => check(pieces.join(""))),
      { numRuns: rounds(80, 800) },
    );
  });

  test("for any JSON document", async () => {
    await fc.assert(
      fc.property(fc.dictionary(key, value, { maxKeys: 8 }), (document) => check(JSON.stringify(document))),
      { numRuns: rounds(80, 800) },
    );
  });

  test("for a valid document with one field changed", async () => {
    const good = {
      name: "web",
      image: "nginx",
      replicas: 2,
      command: ["a"],
      env: { A: "1" },
      resources: { cpu: "1" },
      ports: ["80"],
      mounts: ["data:/data"],
      files: [{ path: "/etc/a", content: "" }],
      probes: { liveness: { tcp: 80 } },
    };
    await fc.assert(
      fc.property(key, value, (field, changed) => check(JSON.stringify({ ...good, [field]: changed }))),
      { numRuns: rounds(80, 800) },
    );
  });

  test("for a valid two-container document with one container field changed", async () => {
    const log = { name: "log", image: "log", probes: { liveness: { exec: ["true"] } } };
    await fc.assert(
      fc.property(key, value, (field, changed) =>
        check(
          JSON.stringify({
            name: "web",
            initContainers: [{ name: "init", image: "init", [field]: changed }],
            containers: [{ name: "web", image: "nginx", [field]: changed }, log],
          }),
        ),
      ),
      { numRuns: rounds(80, 800) },
    );
  });

  test("for any value in a probe, a mount or a file", async () => {
    await fc.assert(
      fc.property(fc.dictionary(key, value, { maxKeys: 4 }), value, (map, other) => {
        const probes = { liveness: map, readiness: { http: map }, startup: other };
        check(JSON.stringify({ name: "web", image: "nginx", probes, preStop: map, mounts: [map, other] }));
        check(
          JSON.stringify({ name: "web", image: "nginx", files: [map, other], capabilities: map, logs: map }),
        );
      }),
      { numRuns: 200 },
    );
  });
});

test.each(["* * * * *", "*/5 * * * *", "@daily"])(
  "the unquoted schedule %s gives one error that asks for quotes",
  (times) => {
    expect(outcomeOf(`name: a\nimage: a\njob:\n  schedule: ${times}\n`)).toMatch(
      /^in\.yaml:4:\d+: a schedule that begins with \* or @ needs quotes[^\n]*\n$/,
    );
  },
);
