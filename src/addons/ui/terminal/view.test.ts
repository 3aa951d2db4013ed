/** Tests the terminal dashboard by simulated keys, without a terminal. */
import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { rounds } from "../../../../test/rounds.ts";
import { specOf } from "../../../core/cohort/testing/harness.ts";
import { causeText } from "../../../model/causes/cause.ts";
import { formatSpecChange } from "../../../core/cohort/lineages/conflicts.ts";
import { manifestOf } from "./screens/manifest.ts";
import { undoOf } from "./undo.ts";
import type { DeploymentView, ReplicaView } from "../../../model/views.ts";
import type { WatchedDeployment, WatchLine } from "../../../model/watch/stream.ts";
import type { FleetLine } from "../page-messages.ts";
import { DashboardState } from "../state/dashboard-state.ts";
import { viewModelOf } from "../state/view-model.ts";
import { truncate, textOf, widthOf } from "./line.ts";
import { ChangeReporter } from "./line-mode.ts";
import { withBatch } from "./logs/log-keys.ts";
import { entryOf, logLinesMax } from "./logs/log.ts";
import type { Size } from "./screen.ts";
import { causeLines } from "./screens/health.ts";
import { frameOf } from "./screens/frame.ts";
import { firstState, withFleet, type Effect, type Fleet } from "./state.ts";
import { step } from "./step.ts";
import { machinesSheet } from "./screens/sheets.ts";

const nowMs = 1_000_000_000;
const resources = { cpuMillis: 2000, memoryBytes: 2 ** 30 };

function machine(name: string, status: "alive" | "dead" = "alive"): WatchLine {
  const is = { id: name, name, status, addresses: [], version: "1", architecture: "x64", labels: {} };
  return {
    node: name,
    version: "1",
    is: { ...is, capacity: resources, free: resources, self: name === "n1" },
  };
}

function deployment(
  name: string,
  on: readonly string[],
  more: Partial<ReplicaView> = {},
  fields: Partial<WatchedDeployment> = {},
): WatchLine {
  const replicas = on.map((node, replica): ReplicaView => ({
    ...{ replica, promise: `${name}${replica}`, node, nodeName: node, templateHash: "t", address: "" },
    ...{ phase: "running", ready: true, restarts: 0, sinceMs: nowMs - 360_000, containers: [] },
    ...more,
  }));
  const is: WatchedDeployment = {
    ...{ id: name, namespace: "default", name, templateHash: "t", status: "active", unplaced: [], replicas },
    ...{ desired: on.length, running: replicas.filter(({ ready }) => ready).length },
    ...{ steward: "n1", voters: ["n1", "n2", "n3"], tolerates: 1, images: ["page:1"], ports: [], labels: {} },
    outline: { images: [], dataVolumes: [], canOverlap: true },
    ...fields,
  };
  return { deployment: `${is.namespace}/${name}`, version: "1", is };
}

const failing = (message: string): Partial<ReplicaView> => ({
  phase: "backoff",
  ready: false,
  exitCode: 1,
  restarts: 3,
  message,
});
const three = ["n1", "n2", "n3"].map((name) => machine(name));
const usual = [
  ...three,
  deployment("api", ["n2"]),
  deployment("web", ["n1", "n1", "n3"]),
  deployment("mailer", ["n3"], failing("exited with 1")),
];

class Harness {
  readonly #state = new DashboardState();
  readonly effects: Effect[] = [];
  size: Size = { columns: 80, rows: 24 };
  state;

  constructor(lines: readonly FleetLine[], more: Partial<Fleet> = {}) {
    this.state = firstState({ ...this.#fleet([...lines, { synced: true, unsure: [] }]), ...more });
  }

  #fleet(lines: readonly FleetLine[]): Fleet {
    for (const line of lines) this.#state.apply(line);
    const self = { caller: "root", role: "operator", node: "n1" } as const;
    return {
      viewModel: viewModelOf(this.#state, nowMs),
      stories: this.#state,
      self,
      namespace: undefined,
      silence: undefined,
      aimed: String,
    };
  }

  hear(...lines: readonly WatchLine[]): this {
    this.state = withFleet(this.state, this.#fleet(lines));
    return this;
  }

  press(...keys: readonly string[]): this {
    for (const key of keys) {
      const { state, effect } = step(this.state, { kind: "key", key }, this.size);
      this.state = state;
      if (effect !== undefined) this.effects.push(effect);
    }
    return this;
  }

  log(texts: readonly string[], firstId = 0): this {
    const entries = texts.map((text, at) =>
      entryOf(firstId + at, { atMs: firstId + at, replica: at % 2, text }),
    );
    const { logs } = this.state;
    this.state = {
      ...this.state,
      logs: logs && withBatch(logs, { isReset: false, entries, problem: undefined }),
    };
    return this;
  }

  get lines(): readonly string[] {
    return frameOf(this.state, this.size).lines.map((line) =>
      textOf(truncate(line, this.size.columns)).trimEnd(),
    );
  }

  get text(): string {
    return this.lines.join("\n");
  }

  get atCursor(): string | undefined {
    return this.lines[frameOf(this.state, this.size).cursor.row];
  }
}

test("a problem is listed first with its hint, and the other deployments form a matrix", () => {
  const harness = new Harness(usual);
  expect(harness.lines.slice(0, 12)).toEqual([
    "The namespace default is partly down.                                     via n1",
    "One of three deployments needs attention.  4 replicas run on 3 nodes",
    "  DEPLOYMENT  RUNS     CPU    MEMORY    n1    n2    n3",
    "× mailer      0/1                      down: keeps restarting: exited with 1 (r…",
    "  api         1/1                      [  ]* [● ]  [  ]",
    "  web         3/3                      [●●]* [  ]  [● ]",
    "                                       ● replica  [ ] voter  * leader",
    "mailer  page:1",
    "× keeps restarting: exited with 1 (replica 0 on n3)",
    "→ press l for its logs",
    "  0  n3  restarting    6m  3 restarts  exited with 1",
    "leader n1, voters n1 n2 n3; tolerates the loss of one of them",
  ]);
  expect(harness.atCursor).toStartWith("× mailer");
});

test("the figures of requests fit into 80 columns", () => {
  const figures = { requestsPerSecond: 12_300, errorsPerSecond: 80, medianMs: 0.56, p95Ms: 240 };
  const machine = { cpuMicros: 0, cpuCount: 2, memoryBytes: 0, memoryTotalBytes: 1 };
  const traffic = [{ namespace: "default", name: "web", ...figures }];
  const nodes = [{ node: "n1", nodeName: "n1", atMs: 0, machine, containers: [], traffic }];
  const harness = new Harness([...three, deployment("web", ["n1"]), { usage: { nodes, unreachable: [] } }]);
  expect(harness.lines).toContain(
    "traffic  12300 requests/s, 0.65% server errors, 0.56 ms median, 240 ms p95",
  );
});

test("the selection follows its deployment when rows are reordered", () => {
  const harness = new Harness(usual).press("down").hear(deployment("a", ["n1"], failing("new")));
  expect(harness.atCursor).toStartWith("  api");
  expect(harness.hear({ deployment: "default/api", gone: true }).atCursor).toStartWith("× a ");
});

test("a change needs one confirmation with y, and applies exactly what was shown", () => {
  const harness = new Harness(usual).press("G", "+", "+");
  expect(harness.atCursor).toStartWith("Scale web from 3 to 5 replicas?");
  harness.hear({ deployment: "default/web", gone: true }).press("y");
  expect(harness.press("r", "enter", "-", "q", "+", "-", "y").lines.at(-1)).toBe("Nothing was changed.");
  expect(step(harness.press("r").state, { kind: "paste", text: "y" }, harness.size).effect).toBeUndefined();
  expect(harness.press("y").effects).toMatchObject([
    { kind: "scale", label: "web", to: 5 },
    { kind: "restart", label: "mailer" },
  ]);
});

test("a shell opens in the selected replica, and an unavailable action explains why", () => {
  const harness = new Harness(usual);
  expect(harness.press("s").lines.at(-1)).toBe("! No replica of mailer is running; press l for the logs.");
  expect(harness.press("G", "left", "s").effects).toMatchObject([{ kind: "shell", replica: 2 }]);
  const viewer = new Harness(usual, { self: { caller: "eve", role: "viewer", node: "n1" } });
  for (const key of ["r", "u", "s", "+", "-"])
    expect(viewer.press(key).lines.at(-1)).toEndWith(
      "requires the editor role, but eve has the viewer role.",
    );
  expect(viewer.press("enter").lines.at(-1)).not.toContain("restart");
  expect(viewer.press("r", "y").effects).toMatchObject([{ kind: "load", purpose: "manifest" }]);
});

test("while no node responds, the last state is dimmed and actions are disabled", () => {
  const harness = new Harness(usual, { silence: { forMs: 7_000, reason: "no agent answers" } });
  expect(harness.lines[0]).toStartWith("! No node has responded for 7s.");
  const styles = frameOf(harness.state, harness.size)
    .lines.slice(2, 12)
    .flat()
    .map(({ style }) => style);
  expect(new Set(styles)).toEqual(new Set(["dim"]));
  expect(harness.press("r", "y").effects).toEqual([]);
});

test("an empty fleet and a filter without matches each show a message", () => {
  expect(new Harness(three).press("l", "s", "r", "enter", "down").text).toMatch(
    /^Nothing is deployed yet\.[^]*muster run/,
  );
  const harness = new Harness(usual);
  expect(harness.press("/", "q", "q").text).toContain('No deployment has "qq"');
  expect(harness.press("erase-line", "w", "enter").atCursor).toStartWith("  web");
  expect(harness.text).not.toContain("api");
  expect(harness.press("escape").text).toContain("api");
  expect(harness.atCursor).toStartWith("  web");
});

const manyMachines = Array.from({ length: 32 }, (_, at) => machine(`n${at + 1}`));

test("with 500 deployments on 32 nodes, every row and node can be reached", () => {
  const harness = new Harness([
    ...manyMachines,
    ...Array.from({ length: 500 }, (_, at) => deployment(`d${at}`, [`n${(at % 32) + 1}`])),
  ]);
  expect(harness.press("G").atCursor).toMatch(/^ {2}d499 .* n20$/);
  expect(harness.text).toMatch(/500 of 500 +m shows voters and leaders/);
  expect(harness.press("m", ...manyMachines.map(() => "right")).lines[2]).toEndWith("n31  n32");
  expect(harness.press("n", "G").text).toContain("n32");
  expect(harness.press("p", "G").text).toContain("d499/0");
  harness.size = { columns: 200, rows: 50 };
  expect(harness.press("escape").lines[2]).toMatch(/ n1 +n2 .* n32$/);
});

const numbered = (from: number, count: number): string[] =>
  Array.from({ length: count }, (_, at) => `line ${from + at}.`);

test("a log follows its end, pauses when scrolled, and is bounded", () => {
  const harness = new Harness(usual).press("l").log(numbered(0, 100));
  expect(harness.atCursor).toEndWith("line 99.");
  const before = harness.press("page-up").lines.slice(3, 22);
  expect(harness.log(numbered(100, 50), 100).lines.slice(3, 22)).toEqual(before);
  expect(harness.press("G").log(numbered(150, logLinesMax), 150).atCursor).toEndWith("line 10149.");
  expect(harness.press("g").lines[3]).toEndWith("line 150.");
  expect(harness.press("e").state.logs).toMatchObject({ source: { isEnded: true }, entries: [] });
});

test("a search starts at the newest match, even deep inside a long line", () => {
  const long = `${"x".repeat(3_000)} Refused ${"y".repeat(250_000)}`;
  const harness = new Harness(usual)
    .press("l")
    .log(["first (refused", ...numbered(0, 50), long, ...numbered(50, 50)]);
  expect(harness.press("/", ..."refused", "enter").text).toMatch(/2 of 2[^]*Refused/);
  expect(harness.press("n").atCursor).toEndWith("> first (refused");
  expect(harness.press("f").text).toMatch(/249009 more characters/);
  expect(harness.press("g").text).not.toContain("line 0.");
  expect(harness.press("/", "(", "R").text).toContain("not found");
});

const hostile = "\u001b[2J\u001b]0;x\u0007\u009b1m\r\n<b>日本語</b> \u202eשלום 👩‍👩‍👧 e\u0301";

test("no key, size or text breaks the layout or sends an escape sequence to the terminal", async () => {
  const keys = [
    ..."jkgGlsr+-/mnNpfec?yudh:0RCM日",
    "enter",
    "escape",
    "left",
    "right",
    "page-up",
    "page-down",
    "backspace",
  ];
  const size = fc.record({
    columns: fc.integer({ min: 1, max: 220 }),
    rows: fc.integer({ min: 1, max: 60 }),
  });
  const lines = [...grouped, machine(hostile, "dead"), deployment("odd", ["n1"], failing(hostile.repeat(9)))];
  await fc.assert(
    fc.property(
      fc.array(fc.tuple(fc.constantFrom(...keys), size), { minLength: 10, maxLength: 30 }),
      (moves) => {
        const harness = new Harness(lines);
        for (const [at, [key, now]] of moves.entries()) {
          harness.size = now;
          const frame = frameOf(harness.press(key).log([hostile.repeat(9), ""], 2 * at).state, now);
          const shown = frame.lines.map((line) => truncate(line, now.columns));
          expect(shown).toHaveLength(now.rows);
          expect(Math.max(...shown.map(widthOf))).toBeLessThanOrEqual(now.columns);
          expect(shown.map(textOf).join("")).not.toMatch(/[\p{Cc}\u202e]/u);
        }
      },
    ),
    { numRuns: rounds(30, 1_000) },
  );
});

test("line mode prints the fleet once, and then only changes", () => {
  const harness = new Harness(usual);
  const teller = new ChangeReporter();
  const news = (...lines: readonly WatchLine[]) => teller.changes(harness.hear(...lines).state.fleet);
  expect(news().slice(0, 6)).toEqual([
    "The namespace default is partly down. One of three deployments needs attention.",
    "Connected to n1.",
    ...["n1", "n2", "n3"].map((name) => `Node ${name} is alive.`),
    expect.stringMatching(/^mailer is down: keeps restarting: exited with 1 .* Next: muster logs /),
  ]);
  expect(
    news(
      { beat: nowMs + 60_000 },
      deployment("mailer", ["n3"], { ...failing("exited with 1"), restarts: 4 }),
    ),
  ).toEqual([]);
  expect(news({ deployment: "default/api", gone: true })).toEqual([
    "The namespace default is partly down. One of two deployments needs attention.",
    "api was deleted.",
  ]);
  expect(news(machine("n2", "dead"))).toContain("Node n2 is dead.");
  const silent = { ...harness.state.fleet, silence: { forMs: 0, reason: "it is off" } };
  expect([teller.changes(silent), teller.changes(silent), news()]).toEqual([
    ["No node responds: it is off. Retrying."],
    [],
    ["Connected to n1."],
  ]);
});

test("line mode describes a job by its runs, and prints each failed run", () => {
  const harness = new Harness(usual);
  const teller = new ChangeReporter();
  const after = (number: number, result: "ok" | "failed"): string => {
    const line = deployment("report", []);
    if (!("deployment" in line && "is" in line)) throw new Error("no deployment");
    const counts = { tries: 1, completed: 0, completions: 1, nodes: [], nodeNames: [] };
    const job = { last: { number, result, cause: "schedule" as const, dueMs: nowMs, ...counts } };
    return teller.changes(harness.hear({ ...line, is: { ...line.is, job } }).state.fleet).join("\n");
  };
  expect(after(1, "ok")).toContain("report: run 1 ok; leader n1");
  expect(after(2, "failed")).toContain("report needs attention: run 2 failed");
  expect(after(3, "failed")).toContain("report needs attention: run 3 failed");
});

test("a job between its runs shows its schedule, its next run and its results", () => {
  const plain = { cause: "schedule", tries: 1, completed: 1, completions: 1, nodes: [], nodeNames: [] };
  const last = { ...plain, number: 2, dueMs: nowMs - 600_000, result: "ok" };
  const failed = { ...plain, number: 1, dueMs: nowMs - 1_200_000, result: "failed", reason: "exited with 7" };
  const plan = { schedule: "*/10 * * * *", timeZone: "Europe/Berlin", nextDueMs: nowMs + 300_000 };
  const harness = new Harness([
    ...three,
    deployment("copy", [], {}, { job: { ...plan, last, recent: [last, failed] } }),
  ]);
  expect(harness.text).toMatch(/copy +job /);
  expect(harness.text).toContain(
    [
      "schedule */10 * * * * (Europe/Berlin); next run in 5m",
      "  run 2  10m ago  ok",
      "  run 1  20m ago  failed: exited with 7",
    ].join("\n"),
  );
  expect(harness.press("enter").text).toContain("copy  runs on a schedule");
});

test("a deployment with a volume names the node that it depends on", () => {
  const homes = ["n2", "n3"].map((node, replica) => ({ replica, node, nodeName: node }));
  const harness = new Harness([...three, deployment("db", ["n2"], {}, { homes })]);
  expect(harness.lines).toContain("its data is only on n2, so it cannot run without n2");
});

test("each problem that the replicas report is shown once, with its hint", () => {
  const problems = [
    { id: "mail", message: "mail is refused", next: "renew the key", sinceMs: 1 },
    { id: "queue", message: "the queue is full", sinceMs: 2 },
  ];
  const harness = new Harness([...three, deployment("web", ["n1", "n2"], { problems })]);
  expect(harness.text).toContain(
    "! problem: mail is refused\n→ renew the key\n! problem: the queue is full\n→ press l for its logs\n› 0",
  );
});

test("a conflict is shown as a problem of its deployment, with the command that repeats the change", () => {
  const cause = causeText("change-discarded", { change: formatSpecChange(specOf(4)) });
  const conflicts = [{ atMs: 1, cause, helps: [{ kind: "apply", deployment: "default/web" }] }] as const;
  const harness = new Harness([...three, deployment("web", ["n1"], {}, { conflicts })]);
  expect(harness.text).toMatch(/! conflict: [^]*4 replicas[^]*→ .*muster apply/);
});

test("a replica that ended without an exit code is shown as failed", () => {
  const ended = { phase: "completed", ready: false, restarts: 0 };
  const containers = [{ ...ended, name: "main", isInit: false }];
  const harness = new Harness([...three, deployment("once", ["n1"], { ...ended, containers })]);
  expect(harness.text).toContain("needs attention");
  expect(harness.text).not.toContain("completed");
});

test("the dashboard shows each copy, and the node whose loss would stop the replica", () => {
  const withSecondary = (state: string, stopsWithout: readonly string[]): Partial<WatchedDeployment> => {
    const copy = (node: string) => ({
      node,
      nodeName: node,
      isPrimary: node === "n2",
      isNodeUp: true,
      state,
    });
    return {
      copies: [{ replica: 0, copies: [{ ...copy("n2"), state: "current" }, copy("n3")], stopsWithout }],
    };
  };
  const { state, size } = new Harness([
    ...three,
    deployment("db", ["n2"], {}, withSecondary("syncing", ["n2"])),
    deployment("wiki", ["n2"], {}, withSecondary("current", [])),
  ]);
  const screen = frameOf(state, size).lines.map(textOf).join("\n");
  expect(screen).toMatch(/! db .*one current copy/);
  expect(screen).toMatch(/wiki .*\[=\]/);
  const { rows, machines } = state.fleet.viewModel;
  expect(rows[0]?.dataText).toEndWith(
    "n3 (secondary, syncing); the replica stops if n2 is lost; not verified yet",
  );
  expect(machines.map(({ criticalText }) => criticalText)).toEqual(["", "its loss stops db", ""]);
});

test("the dashboard shows a copy as unknown unless a leader has confirmed its state", () => {
  const copy = { node: "n3", nodeName: "n3", isPrimary: false, isNodeUp: true, state: "current" };
  const copies = [{ replica: 0, copies: [copy], stopsWithout: [], isStale: true }] as const;
  const { state, size } = new Harness([...three, deployment("db", ["n2"], {}, { copies })]);
  expect(frameOf(state, size).lines.map(textOf).join("\n")).toMatch(/db .*\[\?\]/);
});

test("the list of machines shows the outages of an unreliable node", () => {
  const line = machine("n1");
  const outages = { score: 2, count: 2, lastMs: nowMs - 300_000, lastKind: "reboot" };
  if ("is" in line) Object.assign(line.is, { outages, isUnreliable: true });
  const { lines } = machinesSheet(new Harness([line]).state, 200);
  expect(lines.map(textOf).join()).toContain("unreliable: 2 outages, rebooted 5m ago");
});

test("at 80x24 the list has twelve rows, and ports and volumes come before the voters", () => {
  const fields: Partial<WatchedDeployment> = {
    ports: [{ container: 80, published: 8080, protocol: "tcp" }],
    exposure: {},
    outline: { images: [], dataVolumes: ["data"], canOverlap: false },
  };
  const harness = new Harness([
    ...three,
    ...Array.from({ length: 20 }, (_, at) => deployment(`d${at}`, ["n1"], {}, fields)),
  ]);
  expect(harness.lines.filter((line) => line.includes(":8080 (private) volume data"))).toHaveLength(12);
  expect(harness.text).toMatch(/running.*\nports +8080 \(private\)\nvolumes +data\nleader n1/);
  expect(new ChangeReporter().changes(harness.state.fleet).at(-1)).toContain(
    "port 8080 (private); volume data; leader",
  );
});

test("the filter finds the deployments of an application, and both modes name it", () => {
  const harness = new Harness([
    ...usual,
    { applications: { "default/web": { name: "shop", kind: "helm" } } },
  ]);
  expect(harness.press(..."/shop").atCursor).toBe("/shop");
  expect(harness.text).toContain("part of  shop (Helm)");
  expect(new ChangeReporter().changes(harness.state.fleet)).toContain("web is part of shop (Helm).");
});

const shop = { name: "shop", kind: "files" } as const;
const grouped = [...usual, { applications: { "default/web": shop, "default/mailer": shop } }];

test("the list is grouped by application unless it is sorted, and the selection skips the headings", () => {
  const harness = new Harness(grouped);
  const names = () => harness.lines.slice(3, 8).map((line) => line.slice(0, 14).trim());
  expect(names()).toEqual(["default / shop", "× mailer", "web", "default  servi", "api"]);
  const selected = ["up", "down", "down", "down", "up", "g"].map(
    (key) => harness.press(key).atCursor?.match(/\w+/)?.[0],
  );
  expect(selected).toEqual(["mailer", "web", "api", "api", "web", "mailer"]);
  harness.press("N");
  expect(names().slice(0, 3)).toEqual(["api", "× mailer", "web"]);
});

test("with a machine off, the first line says which application serves, and the cause has one line", () => {
  const waiting = (application: string): Partial<WatchedDeployment> => ({
    application,
    desired: 2,
    unplaced: ["replica 1 waits for n3"],
    obstacles: [{ kind: "data-away", nodeName: "n3", replicas: [1] }],
  });
  const harness = new Harness([
    ...three,
    machine("n3", "dead"),
    deployment("cart", ["n1"], {}, waiting("shop")),
    deployment("db", [], {}, waiting("wiki")),
    deployment("web", ["n1"], {}, { application: "wiki", after: { "default/db": "ready" } }),
  ]);
  expect(harness.lines[0]).toMatch(/wiki is down\. \S*shop is serving, at risk\./);
  expect(harness.lines[2]).toBe("× Machine n3 is down (down: 2; serving, at risk: 1)");
  expect(harness.atCursor).toStartWith("× db");
  expect(harness.text).toMatch(/× web +1\/1 +down: needs \S*db[^]*! cart +1\/2 +serving, at risk/);
  expect(new ChangeReporter().changes(harness.state.fleet)).toContain(
    "Machine n3 is down. Affected: db (down), web (down), cart (serving, at risk).",
  );
});

test("a machine's warning is shown with its fix, until the machine stops responding", () => {
  const full = (status: "alive" | "dead"): WatchLine => {
    const line = machine("n2", status);
    if ("is" in line) Object.assign(line.is, { warnings: [{ kind: "space" }] });
    return line;
  };
  const harness = new Harness([...usual, full("alive")]);
  expect(harness.lines[2]).toStartWith("! The disk of n2 is nearly full");
  expect(new ChangeReporter().changes(harness.state.fleet).join()).toContain("nearly full. Next: ");
  const { viewModel } = harness.state.fleet;
  const disk = {
    cause: { kind: "disk", name: "n2" },
    text: "Full",
    severity: "at-risk",
    rows: [],
    isShared: true,
  } as const;
  expect(causeLines({ ...viewModel, causes: [disk] }, 3)).toHaveLength(1);
  expect(harness.press("n").text).toContain("muster image prune");
  expect(harness.hear(full("dead")).text).not.toContain("nearly full");
});

test("a sort key sorts, reverses and restores the order, with unknown values last", () => {
  const harness = new Harness(usual);
  const { fleet } = harness.state;
  const rows = fleet.viewModel.rows.map((row, at) => ({ ...row, memoryBytes: [undefined, 1, 2][at] }));
  harness.state = withFleet(harness.state, { ...fleet, viewModel: { ...fleet.viewModel, rows } });
  const after = (key: string): string =>
    harness
      .press(key)
      .text.match(/\w+[↑↓]|\w+(?= +\d\/\d)/g)
      ?.join(" ") ?? "";
  expect([..."MMMNR"].map(after)).toEqual([
    "MEMORY↓ web api mailer",
    "MEMORY↑ api web mailer",
    "mailer api web",
    "DEPLOYMENT↑ api mailer web",
    "RUNS↑ mailer api web",
  ]);
});

test("the namespace prompt switches only to a namespace that the user can see", () => {
  const lines = [
    ...usual,
    ...["my-shop", "shop"].map((namespace) => deployment("db", [], {}, { namespace })),
  ];
  const harness = new Harness(lines).press(...":ns sho", "enter", ":", "tab", "enter", ...":zz", "enter");
  expect(harness.effects).toMatchObject([{ namespace: "shop" }, { namespace: "default" }]);
  expect(harness.text).toContain("No namespace with deployments matches.");
  expect(new Harness(lines, { namespace: "shop" }).press(":", "escape", "0").effects).toEqual([
    { kind: "list-namespaces" },
    { kind: "watch", namespace: undefined },
  ]);
  const editor = new Harness(usual, {
    self: { caller: "ed", role: "editor", namespaces: ["default"], node: "n1" },
  });
  expect(editor.press(...":shop", "enter").text).toContain("ed has access only to default.");
  expect(editor.effects).toEqual([]);
});

test("the manifest hides values until an editor asks for them, and never shows a secret", () => {
  const spec = specOf(1);
  const containers = spec.template.containers.map((one) => ({
    ...one,
    env: { PASSWORD: "hunter2", ODD: hostile },
    files: [
      { path: "/key", mode: 0o400, secret: true as const, content: `muster-sealed:${"k".repeat(128)}` },
    ],
  }));
  const manifest = manifestOf(
    { label: "web", specTag: undefined },
    { ...spec, template: { ...spec.template, containers } },
    ({ template }) =>
      Bun.YAML.stringify(
        template.containers.map(({ env, files }) => ({ env, files })),
        null,
        2,
      ),
  );
  const [editor, viewer] = [
    new Harness(usual),
    new Harness(usual, { self: { caller: "eve", role: "viewer", node: "n1" } }),
  ];
  for (const harness of [editor, viewer]) harness.state = { ...harness.state, page: "manifest", manifest };
  expect(viewer.press("x").text).toMatch(/PASSWORD: \(hidden\)[^]*requires the editor role/);
  expect(editor.text).not.toContain("hunter2");
  expect(editor.press("x").text).toMatch(/hunter2[^]*\(secret\)/);
  expect(editor.lines.join("")).not.toMatch(/kkk|[\p{Cc}\u202e]/u);
  expect(editor.hear(deployment("web", [], {}, { specTag: "new" })).text).toContain("outdated; press y");
});

/** Opens the rollback prompt of a deployment whose version 1 ran, and whose version 2 failed. */
function undoPrompt(fields: Partial<DeploymentView>, revertWarning?: string): Harness {
  const harness = new Harness(usual);
  const row = harness.state.fleet.viewModel.rows.at(-1);
  if (row?.is === undefined) throw new Error("no deployment");
  const former = ["ran", "failed"].map((outcome, at) => ({
    version: at + 1,
    declaredMs: nowMs,
    templateHash: `t${at}`,
    images: `web:${at + 1}`,
    outcome,
  }));
  const rollout = { version: 3, declaredMs: nowMs, status: "done", former };
  const freshness = { source: "steward", node: "n1", index: 1 } as const;
  const undo = undoOf(
    row,
    { ...row.is, spec: specOf(3, "web:3"), epoch: 1, freshness, rollout, ...fields },
    revertWarning,
  );
  harness.state = { ...harness.state, prompt: undo.ok ? undo.value : undefined };
  return harness;
}

test("undo offers the last working version, warns about GitOps, and sends the version that it showed", () => {
  const harness = undoPrompt({}, "GitOps will revert this change");
  expect(harness.press("left").text).toMatch(
    /web:3\n.*web:1.*\n! GitOps will.*\nRoll web back to version 1\?/,
  );
  expect(harness.press("right").text).toMatch(/web:2.*failed/);
  expect(harness.press("y").effects).toMatchObject([{ kind: "undo", to: 2 }]);
  expect(undoPrompt({}).press("enter").effects).toEqual([]);
});

test("undo cancels a held update instead of rolling back the running version", () => {
  const limits = { cpuMillis: 1, memoryBytes: 1 };
  const heldUpdate = {
    templateHash: "h",
    declaredMs: nowMs,
    images: "web:4",
    desired: 3,
    limits,
    awaits: {},
    reasons: [],
  };
  const harness = undoPrompt({ heldUpdate });
  expect(harness.atCursor).toStartWith("Cancel the waiting update of web?");
  expect(harness.press("y").effects).toMatchObject([{ kind: "undo", to: 3 }]);
});

test("y does not confirm a rollback before its prompt is shown", () => {
  const { effects, state } = new Harness(usual).press("u", "y");
  expect(effects).toMatchObject([{ kind: "load", purpose: "undo" }]);
  expect(state.prompt).toBeUndefined();
});

function releasesPage(more: Partial<Fleet> = {}): Harness {
  const harness = new Harness(grouped, more).press("h");
  const list = Array.from({ length: 30 }, (_, at) => ({
    number: 30 - at,
    atMs: nowMs,
    author: "bob",
    outcome: "succeeded" as const,
    changed: ["web"],
    changes: [{ name: "web", action: "change" as const, fields: ["env.POOL_SIZE"] }],
    commit: { id: "abcdef012", subject: hostile },
  }));
  const { releases } = harness.state;
  harness.state = { ...harness.state, releases: releases && { ...releases, list } };
  return harness;
}

test("a viewer can read every release, and only an editor can ask for the plan of an undo", () => {
  const viewer = releasesPage({ self: { caller: "eve", role: "viewer", node: "n1" } });
  expect(viewer.press("G", "u").text).toMatch(
    /› 1 .*bob +abcdef0[^]*changed web: env.POOL_SIZE[^]*requires the editor role/,
  );
  expect(viewer.press("enter").effects).toEqual([]);
  expect(releasesPage().press("u", "y", "down", "enter").effects).toMatchObject([
    { kind: "load", target: { name: "shop", to: undefined } },
    { kind: "load", target: { name: "shop", to: 29 } },
  ]);
  expect(new Harness(usual).press("h").text).toContain("mailer belongs to no application");
});

test("a long plan starts with its warnings and scrolls, and only y confirms it", () => {
  const prompted = (length: number): Harness => {
    const harness = releasesPage();
    const steps = Array.from({ length }, (_, at) => ({ name: `d${at}`, text: "returns to web:1" }));
    const kept = [{ name: "migrate", text: "has run", isBlocked: false }];
    const plan = { namespace: "default", application: "shop", from: 30, to: 29, steps, kept };
    const target = { namespace: "default", name: "shop" };
    harness.state = {
      ...harness.state,
      prompt: { kind: "undo-release", target, plan, digest: "d", revertWarning: "GitOps will revert" },
    };
    return harness;
  };
  const harness = prompted(60);
  expect(harness.text).toMatch(
    /GitOps[^]*root \(operator\)[^]*migrate has run[^]*release 29\? \(↓ shows more/,
  );
  expect(harness.press("G").text).toContain("d59 returns");
  expect(harness.press("y").effects).toMatchObject([{ kind: "undo-release", digest: "d" }]);
  expect([...prompted(1).press("enter").effects, ...prompted(0).press("y").effects]).toEqual([]);
});
