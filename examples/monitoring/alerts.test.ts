/** Tests the alert rules with `promtool test rules`. Each scenario lists every alert that fires, and when. */
import { expect, test } from "bun:test";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { hasPrograms } from "../../test/integration/machine-needs.ts";
import type { Doubles } from "../../sim/world/world.ts";
import { metricsText } from "../../src/server/http/metrics-text.ts";
import { MusterClient } from "../../src/client/muster-client.ts";
import { addonTable } from "../../src/addons/table.ts";
import { createMemoryNode, type MemoryNode } from "../../test/memory-node.ts";

const rulesPath = join(import.meta.dir, "alerts.yml");
const rules = readFileSync(rulesPath, "utf8");
const hasPromtool = hasPrograms("the alert rules", ["promtool"]);

interface Timeline {
  /**
   * Input series in promtool's notation, with one sample every 15 s. `1x3` is four samples of 1, and `stale`
   * ends a series.
   */
  readonly series: Readonly<Record<string, string>>;
  /** The first and last full minute in which each alert fires, by alert name without the `Muster` prefix. */
  readonly fires: Readonly<Record<string, readonly [from: number, to: number]>>;
  /** Length of the scenario in minutes, if it is longer than the default. */
  readonly lasts?: number;
}

const minutes = 20;
const always = (value: number): string => `${value}x${minutes * 4}`;
const up = (instance: string): string => `up{job="muster",instance="${instance}"}`;
const web = (name: string, instance = "n1", more = ""): string =>
  `muster_${name}{namespace="shop",deployment="web",instance="${instance}"${more}}`;
const problem = (kind: string, needs: string, instance = "n1"): string =>
  web("deployment_troubles", instance, `,kind="${kind}",needs="${needs}"`);
const health = (value: string, cause = ""): string =>
  web("deployment_health", "n1", `,health="${value}",cause="${cause}"`);
const container = (name: string): string => web(`container_${name}`, "n1", ',replica="0",container="main"');
const [well, running] = [web("deployment_well"), web("deployment_running_replicas")];
const sleeping = web("deployment_sleeping_replicas");
const reported = web("deployment_reported_problem", "n1", ',id="mail"');
const hasLeader = (instance: string): string =>
  `muster_value_store_has_leader{namespace="shop",store="web",instance="${instance}"}`;
const n2IsDead = 'muster_member_dead{instance="n1",member="n2"}';
const n2IsDeadToN3 = 'muster_member_dead{instance="n3",member="n2"}';
const day = 86_400;
/** Returns the series of a certificate, given its start and expiry times in seconds. */
const certificate = (host: string, start: string, expiry: string) => {
  const labels = `{namespace="muster",deployment="entrance",instance="n1",host="${host}"}`;
  return {
    [`muster_program_certificate_start_timestamp_seconds${labels}`]: start,
    [`muster_program_certificate_expiry_timestamp_seconds${labels}`]: expiry,
  };
};

/** The series of a healthy fleet. Each scenario overrides some of them. */
const calm = {
  [up("n1")]: always(1),
  [up("n2")]: always(1),
  [web("deployment_declared")]: always(1),
  [well]: always(1),
  [running]: always(2),
  [container("restarts_total")]: always(7),
  [container("memory_bytes")]: always(50),
  [container("memory_limit_bytes")]: always(100),
};

const ofDb = (name: string): string => `muster_${name}{namespace="shop",deployment="db",instance="n2"}`;
const needsDb = {
  [web("deployment_dependency", "n1", ',dependency="shop/db"')]: always(1),
  [ofDb("deployment_declared")]: always(1),
  [ofDb("deployment_well")]: always(1),
};

const stories: Readonly<Record<string, Timeline>> = {
  "nothing happens": { series: {}, fires: {} },
  "a backup is overdue from minute 5, and succeeds in minute 12": {
    series: {
      [web("program_backup_overdue_timestamp_seconds", "n1", ',data="shop/db"')]: `290x49 ${day}x40`,
    },
    fires: { BackupOverdue: [7, 12] },
  },
  "a backup add-on is deleted, and the user accepts that in minute 12": {
    series: {
      [web("backups_expected")]: always(1),
      'muster_backups_expected{namespace="shop",deployment="backup",instance="n1"}': "1x49 0x40",
    },
    fires: { BackupsEnded: [3, 12] },
  },
  "ready replicas fail all requests from minute 1": {
    series: {
      [well]: "1x3 0x80",
      [health("down", "deployment:shop/web")]: "_x4 1x80",
      [problem("requests-failing", "attention")]: "_x4 1x80",
    },
    fires: { RequestsFailing: [1, 20] },
  },
  "a machine reboots, and its deployment fails over": {
    series: {
      [up("n2")]: "1x7 0x2 1x80",
      [n2IsDead]: "_x8 1x2 stale",
      [web("deployment_well", "n2")]: "1x7 stale",
      [well]: "_x9 0 0 1x80",
      [running]: "_x9 0 0 2x80",
      [problem("no-steward", "attention")]: "_x9 1 stale",
      [problem("lost", "attention")]: "_x9 1 1 stale",
    },
    fires: {},
  },
  "an update stops the only replica, and pulls for two minutes": {
    series: {
      [running]: "1x3 0x7 1x80",
      [well]: "1x4 0x6 1x80",
      [problem("starting", "attention")]: "_x5 1x6 stale",
      [container("restarts_total")]: "7x3 stale 0x80",
    },
    fires: {},
  },
  "a deployment is stopped": { series: { [running]: always(0) }, fires: {} },
  "a dependency is stopped from minute 5 to minute 12": {
    series: { ...needsDb, [ofDb("deployment_desired_replicas")]: "1x19 0x29 1x40" },
    fires: { DependencyMissing: [7, 12] },
  },
  "a dependency is deleted in minute 5, and applied again in minute 12": {
    series: { ...needsDb, [ofDb("deployment_declared")]: "1x19 stale _x29 1x40" },
    fires: { DependencyMissing: [7, 12] },
  },
  "a dependency is a job between two runs": {
    series: {
      ...needsDb,
      [ofDb("deployment_desired_replicas")]: always(0),
      [ofDb("job_last_success_timestamp_seconds")]: always(1),
    },
    fires: {},
  },
  "a deployment is deleted together with its dependency": {
    series: {
      [web("deployment_dependency", "n1", ',dependency="shop/db"')]: "1x19 stale",
      [ofDb("deployment_desired_replicas")]: "1x19 stale",
    },
    fires: {},
  },
  "a deployment is deleted": {
    series: { [web("deployment_declared")]: "1x9 stale", [well]: "1x7 stale", [running]: "2x7 stale" },
    fires: {},
  },
  "a program with old restarts ends once more": {
    series: {
      [container("restarts_total")]: "9x3 10x80",
      [well]: "1x3 0x39 1x80",
      [problem("restarted", "attention")]: "_x4 1x39 stale",
    },
    fires: {},
  },
  "people restart it again and again": { series: { [container("restarts_total")]: "0+1x80" }, fires: {} },
  "memory has a peak": { series: { [container("memory_bytes")]: "50x7 99x7 50x80" }, fires: {} },
  "a machine is off for ten minutes": {
    series: { [up("n2")]: "1x3 0x39 1x80", [n2IsDead]: "_x4 1x39 stale", [n2IsDeadToN3]: "_x4 1x39 stale" },
    fires: { MachineDead: [2, 10] },
  },
  "a planned reboot takes ten minutes": {
    series: {
      [up("n2")]: "1x3 0x39 1x80",
      [n2IsDead]: "_x4 1x39 stale",
      'muster_member_rebooting{instance="n1",member="n2"}': "_x4 1x39 stale",
    },
    fires: {},
  },
  "a machine stays dead, the fleet drops it after an hour, and it comes back after two": {
    series: { [up("n1")]: "1x480", [up("n2")]: "0x239 stale _x231 1x8", [n2IsDead]: "1x239 stale" },
    fires: { MachineDead: [1, 117] },
    lasts: 119,
  },
  "a dead machine is given up": {
    series: { [up("n2")]: "0x39 stale", [n2IsDead]: "1x39 stale" },
    fires: { MachineDead: [1, 9] },
  },
  "a machine that was no target dies": {
    series: { 'muster_member_dead{instance="n1",member="n9"}': always(1) },
    fires: { MachineDead: [1, minutes] },
  },
  "a machine is cut off": {
    series: { [n2IsDead]: always(1), [n2IsDeadToN3]: always(1) },
    fires: { MachineCutOff: [2, minutes] },
  },
  "a firewall keeps Prometheus out": {
    series: { [up("n2")]: always(0) },
    fires: { MachineNotScraped: [3, minutes] },
  },
  "no machine is found": {
    series: { [up("n1")]: "_", [up("n2")]: "_" },
    fires: { NoMachines: [5, minutes] },
  },
  "a version has failed, and the steward changes meanwhile": {
    series: {
      [well]: "0x18 stale",
      [problem("version-failed", "person")]: "1x18 stale",
      [web("deployment_well", "n2")]: "_x21 0x80",
      [problem("version-failed", "person", "n2")]: "_x21 1x80",
    },
    fires: { DeploymentNeedsPerson: [2, minutes] },
  },
  "a deployment is down, and the cause changes": {
    series: {
      [well]: always(0),
      [running]: always(0),
      [health("down", "node:n2")]: "1x19 stale",
      [health("down", "deployment:shop/web")]: "_x21 1x80",
    },
    fires: { DeploymentDown: [3, minutes] },
  },
  "a shared volume, which has no replica count, is down": {
    series: { [well]: always(0), [running]: "_", [health("down")]: always(1) },
    fires: { DeploymentDown: [3, minutes] },
  },
  "a migration has failed": {
    series: {
      [well]: always(0),
      [running]: always(0),
      [health("at-risk")]: always(1),
      [problem("failed", "person")]: always(1),
    },
    fires: { DeploymentNeedsPerson: [2, minutes] },
  },
  "a machine has a nearly full disk and a saturated CPU, and its agent restarts": {
    series: {
      'muster_machine_warning{instance="n1",kind="space",subject="data"}': "1x47 stale _x7 1x80",
      'muster_machine_warning{instance="n1",kind="cpu"}': "1x47 stale _x7 1x80",
    },
    fires: { DiskNearlyFull: [0, minutes], MachineSaturated: [10, minutes] },
  },
  "a job fails, and its next run ends well": {
    series: {
      [running]: always(0),
      [well]: "1x7 0x63 1x80",
      [web("job_last_failure_timestamp_seconds")]: "0x7 120x80",
      [web("job_last_success_timestamp_seconds")]: "5x71 1080x80",
    },
    fires: { JobFailed: [2, 17] },
  },
  "a job misses a due time, and its next run succeeds": {
    series: {
      [running]: always(0),
      [well]: "1x3 0x67 1x80",
      [problem("run-missed", "attention")]: "_x4 1x67 stale",
      [web("job_last_failure_timestamp_seconds")]: always(0),
      [web("job_last_success_timestamp_seconds")]: "5x71 1080x80",
    },
    fires: { JobMissed: [2, 18] },
  },
  "a program reports a problem for 17 minutes": {
    series: {
      [well]: "0x67 1x80",
      [problem("reported", "attention")]: "1x67 stale",
      [reported]: "1x67 stale",
    },
    fires: { ProblemReported: [2, 17] },
  },
  "a program reports a problem, and a replica finds no place": {
    series: { [well]: always(0), [problem("no-place", "attention")]: always(1), [reported]: always(1) },
    fires: { ProblemReported: [2, minutes], DeploymentUnwell: [15, minutes] },
  },
  "certificates of 90 days, six days and one day are about to be renewed, and an uploaded one has a month left":
    {
      series: {
        ...certificate("a", always(-67.5 * day), always(22.5 * day)),
        ...certificate("b", always(-4.5 * day), always(1.5 * day)),
        ...certificate("c", always(-0.75 * day), always(0.25 * day)),
        ...certificate("d", always(-335 * day), always(30 * day)),
      },
      fires: {},
    },
  "a certificate has ten days left, and is renewed after ten minutes": {
    series: certificate("a", `${-80 * day}x39 0x80`, `${10 * day}x39 ${90 * day}x80`),
    fires: { CertificateExpiring: [2, 9] },
  },
  "a short-lived certificate has expired": {
    series: certificate("a", always(-2 * day), always(-day)),
    fires: { CertificateExpiring: [2, minutes] },
  },
  "a replica finds no place": {
    series: { [well]: always(0), [problem("no-place", "attention")]: always(1) },
    fires: { DeploymentUnwell: [15, minutes] },
  },
  "a secondary is down for 17 minutes": {
    series: { [well]: "0x67 1x80", [problem("one-copy", "attention")]: "1x67 stale" },
    fires: { OneCurrentCopy: [2, 17] },
  },
  "a copy resyncs after a restart": { series: { [problem("one-copy", "time")]: "1x3 stale" }, fires: {} },
  "a replicated volume is nearly full, and grows after ten minutes": {
    series: { [web("volume_used_bytes")]: always(95), [web("volume_size_bytes")]: "100x39 200x80" },
    fires: { VolumeNearlyFull: [5, 9] },
  },
  "most voters are gone": {
    series: { [well]: always(0), [problem("no-steward", "attention")]: always(1) },
    fires: { DeploymentNoSteward: [2, minutes] },
  },
  "a store elects a new leader, and a directory node is none of its members": {
    series: { [hasLeader("n1")]: "1x7 0 1x80", [hasLeader("n2")]: always(0) },
    fires: {},
  },
  "a store loses its majority": {
    series: { [hasLeader("n1")]: "1x3 0x80", [hasLeader("n2")]: always(0) },
    fires: { StoreNoLeader: [4, minutes] },
  },
  "a store keeps one voter in a fleet of three": {
    series: { 'muster_value_store_missing_voters{namespace="shop",store="web",instance="n1"}': "0x3 2x80" },
    fires: { StoreTooFewVoters: [4, minutes] },
  },
  "all voters are gone": {
    series: { [well]: "1x3 stale", [running]: "2x3 stale" },
    fires: { DeploymentUntold: [4, minutes] },
  },
  "a replica crashes, and is in back-off or just restarted by turns": {
    series: {
      [well]: always(0),
      [container("restarts_total")]: "0 4+1x80",
      [problem("backoff", "attention")]: "1 stale ".repeat(41).trim(),
      [problem("restarted", "attention")]: "stale 1 ".repeat(41).trim(),
    },
    fires: { CrashLoop: [3, minutes] },
  },
  "a replica stops for sleep and wakes repeatedly, so its usage and its target come and go": {
    series: {
      [running]: always(1),
      [sleeping]: "0x3 1x7 ".repeat(7).trim(),
      [container("memory_bytes")]: "50x3 stale _x7 ".repeat(7).trim(),
      [container("memory_limit_bytes")]: "100x3 stale _x7 ".repeat(7).trim(),
      'up{job="replicas",instance="web"}': "1x3 0 stale _x6 ".repeat(7).trim(),
    },
    fires: {},
  },
  "all replicas are frozen near their memory limit": {
    series: { [sleeping]: always(2), [container("memory_bytes")]: always(96) },
    fires: {},
  },
  "one replica sleeps, and the other is near its memory limit": {
    series: { [sleeping]: always(1), [container("memory_bytes")]: always(96) },
    fires: { MemoryNearLimit: [5, minutes] },
  },
  "memory stays near the limit, with a dip": {
    series: { [container("memory_bytes")]: "96x39 80 96x80" },
    fires: { MemoryNearLimit: [5, minutes] },
  },
};

function testOf([name, { series, fires, lasts = minutes }]: readonly [string, Timeline]): object {
  const at = (minute: number): object => ({
    expr: 'count by (alertname) (ALERTS{alertstate="firing"})',
    eval_time: `${minute}m`,
    exp_samples: Object.entries(fires)
      .filter(([, [from, to]]) => from <= minute && minute <= to)
      .map(([alert]) => ({ labels: `{alertname="Muster${alert}"}`, value: 1 })),
  });
  return {
    name,
    interval: "15s",
    input_series: Object.entries({ ...calm, ...series }).map(([series, values]) => ({ series, values })),
    promql_expr_test: Array.from({ length: lasts + 1 }, (_, minute) => at(minute)),
  };
}

function expectAlerts(expected: Readonly<Record<string, Timeline>>, more: object = {}): void {
  const directory = mkdtempSync(join(tmpdir(), "muster-alerts-"));
  try {
    const file = join(directory, "stories.yml");
    const tests = Object.entries(expected).map((one) => ({ ...testOf(one), ...more }));
    writeFileSync(file, JSON.stringify({ rule_files: [rulesPath], evaluation_interval: "15s", tests }));
    // With the defaults, Go's garbage collector takes a third of promtool's time.
    const env = { ...process.env, GOGC: "1000", GOMAXPROCS: "1" };
    const ran = Bun.spawnSync(["promtool", "test", "rules", file], { env });
    expect(ran.stderr.toString()).toBe("");
    expect(ran.exitCode).toBe(0);
  } finally {
    rmSync(directory, { recursive: true });
  }
}

test.skipIf(!hasPromtool)("each alert fires for exactly the expected period", () => {
  expectAlerts(stories);
});

test.skipIf(!hasPromtool)(
  "a dead machine's alert lists its deployments, and their alerts name the machine",
  () => {
    const series = {
      [up("n2")]: always(0),
      [n2IsDead]: always(1),
      [running]: always(0),
      [health("down", "node:n2")]: always(1),
      [health("at-risk", "node:n2").replace("web", "api")]: always(1),
    };
    const firing = (alertname: string, labels: object, annotations: object): object => ({
      alertname,
      eval_time: "10m",
      exp_alerts: [{ exp_labels: { severity: "critical", ...labels }, exp_annotations: annotations }],
    });
    const alerts = [
      firing(
        "MusterMachineDead",
        { instance: "n2" },
        {
          description: "at-risk: shop/api\ndown: shop/web\n",
          summary: "n2 is dead. Start it, or remove it from the fleet: muster node forget n2",
        },
      ),
      firing(
        "MusterDeploymentDown",
        { namespace: "shop", deployment: "web" },
        {
          cause: "node:n2",
          summary: "shop/web is down, because no replica is ready: muster inspect shop/web",
        },
      ),
    ];
    expectAlerts({ dead: { series, fires: {} } }, { promql_expr_test: [], alert_rule_test: alerts });
  },
);

/** The required parameters of each add-on. Simulated containers do not run the add-on's code. */
const addOns: Readonly<Record<string, string>> = {
  "pod-api": " -n default",
  entrance: " image=haproxy",
  gitops: " repository=https://git.example.org/fleet.git git-image=git",
  tasks: " token=-",
  notify: " json=https://hooks.example.org/fleet",
  nats: " server=nats://nats.example.org:4222",
  ui: " host=fleet.example.org",
  kubernetes: " host=k8s.example.org",
  "floating-ip": " address=192.0.2.100 hook=cloud",
  machines: " hook=cloud max=1 cpu=1 memory=1Gi",
  backup: "",
};

/** A simulated image can only run absolute paths, so this makes an add-on's command absolute. */
const doubles: Doubles = {
  runtime: (runtime) => ({
    ...runtime,
    create: (spec) => runtime.create({ ...spec, args: spec.args.with(0, join("/", spec.args[0] ?? "")) }),
    // Every exec probe succeeds.
    exec: (id, request) => runtime.exec(id, { ...request, args: ["exit", "0"] }),
  }),
};

const workloads = `
{name: web, image: web, replicas: 3}
---
{name: db, image: web, mounts: ["data:/data"]}
---
{name: stopped, image: web, replicas: 0}
---
{name: finished, image: job, job: {}}
---
{name: once, image: job, restart: never}
---
{name: nightly, image: job, job: {schedule: "@daily"}}
---
{name: given-up, image: job, command: ["7"], job: {schedule: "@daily", tries: 1}}
`;

async function scrape({ world }: MemoryNode): Promise<Record<string, string>> {
  const series: Record<string, string> = {};
  for (const { name, agent } of world.live) {
    series[up(name)] = always(1);
    for (const line of metricsText((await agent?.fleet.metrics()) ?? []).split("\n")) {
      const [, metric, labels = "", value] = /^(muster_\w+)(?:\{(.*)\})? (\S+)$/.exec(line) ?? [];
      if (metric !== undefined && rules.includes(metric))
        series[`${metric}{instance="${name}",${labels}}`] = always(Number(value));
    }
  }
  return series;
}

test.skipIf(!hasPromtool)(
  "a healthy fleet with all add-ons, stores, secrets and jobs fires no alert",
  async () => {
    const node = await createMemoryNode({ nodes: 3, images: ["haproxy", "git"], doubles });
    const run = async (words: string, input?: string): Promise<void> =>
      expect(await node.muster(words, input)).toMatchObject({ code: 0 });
    try {
      await run("apply -f -", "{name: cloud, namespace: muster, image: job, replicas: 0}");
      for (const { name } of addonTable) await run(`add ${name}${addOns[name]}`, "example-token");
      await run("secret set password", "sesame");
      await new MusterClient(node.socketPath).stores.put(
        { namespace: "default", name: "web" },
        "key",
        "value",
      );
      await run("apply -f - --wait", workloads);
      await run("runs begin nightly --wait");
      expect((await node.muster("runs begin given-up --wait")).code).toBe(1);
      await run("stop given-up");
      const series = await scrape(node);
      expect(Object.keys(series).filter((name) => name.includes("store:"))).toEqual([]);
      expect(Object.keys(series).join()).toContain('deployment="gitops"');
      expectAlerts({ healthy: { series, fires: {} } });
    } finally {
      await node.close();
    }
  },
);

test("every alert has a test scenario, and a summary that suggests a command", () => {
  const told = new Set(Object.values(stories).flatMap(({ fires }) => Object.keys(fires)));
  const alerts = rules.split("- alert: Muster").slice(1);
  expect(new Set(alerts.map((text) => text.split("\n")[0]))).toEqual(told);
  for (const text of alerts) expect(text).toMatch(/summary: ".*: muster \w/);
});

test("prometheus.yaml embeds an exact copy of alerts.yml", () => {
  expect(Bun.YAML.parse(readFileSync(join(import.meta.dir, "../prometheus.yaml"), "utf8"))).toMatchObject({
    files: [{}, {}, { path: "/etc/prometheus/alerts.yml", content: rules }],
  });
});
