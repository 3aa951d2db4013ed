/** Oversized Kubernetes files are refused at a line, within caps on CPU time and memory. */
import { beforeAll, expect, test } from "bun:test";
import { binaryPath, buildIfOld } from "./binary.ts";
import { isLong } from "../rounds.ts";

const header = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: big}\n";
const labels = { app: "web" };
const times = <Item>(length: number, item: (at: number) => Item) =>
  Array.from({ length }, (_, at) => item(at));
const object = (kind: string, name: string, fields: object) =>
  `${JSON.stringify({ apiVersion: "v1", kind, metadata: { name, labels }, ...fields })}\n---\n`;
const pods = (container = {}, pod = {}) =>
  times(900, (at) =>
    object("Pod", `p${at}`, { spec: { containers: [{ name: "a", image: "a", ...container }], ...pod } }),
  ).join("");

const files: Record<string, readonly [text: () => string, error: string]> = {
  "nested aliases": [
    () => `${header}a0: &a0 x\n${times(50, (at) => `a${at + 1}: &a${at + 1} [*a${at}, *a${at}]\n`).join("")}`,
    "too many values",
  ],
  "millions of values": [() => `${header}data: [${"1,".repeat(3_900_000)}]`, "YAML tokens"],
  "a large ConfigMap in every pod": [
    () =>
      object("ConfigMap", "big", { data: { a: "x".repeat(900_000) } }) +
      pods(
        { volumeMounts: [{ name: "v", mountPath: "/v" }] },
        { volumes: [{ name: "v", configMap: { name: "big" } }] },
      ),
    "more than 64 MiB",
  ],
  "too many variables in every pod": [
    () =>
      object("ConfigMap", "big", { data: Object.fromEntries(times(5_000, (at) => [`K${at}`, "x"])) }) +
      pods({ envFrom: [{ configMapRef: { name: "big" } }] }),
    "more than 100000 keys",
  ],
  "Services that all select every pod": [
    () =>
      pods() +
      times(900, (at) =>
        object("Service", `s${at}`, { spec: { selector: labels, ports: [{ port: 80 }] } }),
      ).join(""),
    "narrow their selectors",
  ],
};

/**
 * A script that runs a command and prints its peak memory. A child's maxRSS includes its parent's peak, so
 * the parent must not be the test process, which grows with each test file.
 */
const measure = `
  const child = Bun.spawn(process.argv.slice(1), { stdio: ["inherit", "ignore", "inherit"] });
  process.exitCode = await child.exited;
  console.write(String(child.resourceUsage().maxRSS));`;

beforeAll(buildIfOld);

// Each further file costs seconds of CPU time.
const cases = Object.entries(files).slice(0, isLong ? undefined : 2);

test.each(cases)("a file with %s is refused", async (_name, [text, error]) => {
  const command = ["prlimit", "--cpu=20", binaryPath, "manifest", "-f", "-"];
  const child = Bun.spawn([process.execPath, "-e", measure, ...command], {
    stdin: Buffer.from(text()),
    stderr: "pipe",
  });
  expect(await child.stderr.text()).toMatch(new RegExp(`:\\d+:\\d+: .*${error}`));
  expect(await child.exited).toBe(1);
  const peakMiB = Number(await child.stdout.text()) / 2 ** 20;
  expect(peakMiB).toBeWithin(10, 1_024);
});
