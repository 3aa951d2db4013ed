/**
 * Measures HTTPS requests per second through the ingress, alternating with the same HAProxy under three
 * manual configurations. All proxies run as replicas behind published ports in a one-machine lab, and forward
 * to the same backend replica.
 *
 * The workloads are GETs, POSTs of 1 KiB and uploads (PUT) of 1 MiB. The ingress opens a new backend
 * connection for each request with a body, and the other proxies do not. The exit code is 1 if a ratio is
 * below its minimum.
 *
 * With `--against BINARY`, the only baseline is the ingress of that build, in a second lab. Both ingresses
 * are then loaded at the same time on one core, so that noise affects them alike.
 *
 * Run as root: `bun bench/ingress.ts [--rounds 30] [--seconds 1] [--only get|post|upload] [--against BINARY]`.
 */
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { parseArgs } from "node:util";
import {
  allocatorEnvironment,
  bufferOptions,
  bufferSettings,
} from "../src/addons/ingress/haproxy/buffers.ts";
import { section } from "../src/addons/ingress/haproxy/syntax.ts";
import { defined } from "../src/model/assert.ts";
import { mustRun } from "../test/e2e/binary.ts";
import { IngressLab, proxyByHand, selfSigned, defaultProxyTag } from "../test/e2e/ingress-lab.ts";

const { values } = parseArgs({
  options: {
    rounds: { type: "string", default: "30" },
    seconds: { type: "string", default: "1" },
    only: { type: "string" },
    against: { type: "string" },
  },
});
const host = "shop.example.org";
const uploadHost = "upload.example.org";

interface Workload {
  readonly name: string;
  readonly method: string;
  readonly bodyBytes: number;
  /** Minimum throughput of the ingress, as a fraction of that of the `hand` configuration. */
  readonly minRatio?: number;
}

const workloads: readonly Workload[] = [
  { name: "get", method: "GET", bodyBytes: 0, minRatio: 0.9 },
  { name: "post", method: "POST", bodyBytes: 1024 },
  { name: "upload", method: "PUT", bodyBytes: 1024 * 1024 },
].filter(({ name }) => name === (values.only ?? name));
if (workloads.length === 0) throw new Error("--only takes get, post or upload");

const backend = `frontend web
 bind :8080
 http-request return status 200 content-type text/plain string hello`;
/** A backend that reads the whole request body before it responds. */
const sink = `global
 tune.bufsize 1200000
frontend web
 bind :8080
 option http-buffer-request
 http-request return status 200 content-type text/plain string hello`;
const configOf = (frontend: string, web: string): string => `frontend https
 bind :8443 ssl crt /tls.pem alpn h2,http/1.1
 http-request set-header X-Forwarded-For %[src]
 http-request set-header X-Forwarded-Proto https
${frontend}
 use_backend web if { req.hdr(host),host_only -i ${host} }
 use_backend sink if { req.hdr(host),host_only -i ${uploadHost} }
backend sink
${web}
 server sink ipv4@replicas.sink:8080
backend web
${web}
 server web ipv4@replicas.web:8080`;
const hand = configOf(
  ` http-request set-header X-Real-IP %[src]
 http-request set-header X-Forwarded-Host %[req.hdr(host)]
 http-request disable-l7-retry if { method POST PATCH }`,
  " balance leastconn\n retry-on conn-failure empty-response\n option redispatch 1",
);
/**
 * `hand` has the ingress's headers and retries, with HAProxy's default buffers of 16 KiB. `buffers` also has
 * the ingress's buffer sizes, so it accepts the same requests. `bare` never retries, so clients get errors
 * when a replica dies.
 */
const manualConfigs = {
  hand,
  buffers: `${section("global", bufferSettings(0))}${hand}`.replace(
    "\nbackend web",
    `\n${section("backend web", bufferOptions)}`,
  ),
  bare: configOf("", ""),
};
const ports = { entrance: 443, against: 443, hand: 9443, bare: 9444, buffers: 9445 };
type Name = keyof typeof ports;
const manualNames = values.against === undefined ? (["hand", "buffers", "bare"] as const) : [];
/** The proxies in the order of an even round. The first is the baseline for the minimum. */
const names: readonly Name[] =
  values.against === undefined ? ["hand", "entrance", "buffers", "bare"] : ["against", "entrance"];
/** Minimum throughput of the ingress in every workload, as a fraction of that of the other build. */
const againstMinRatio = 0.97;

interface Round {
  readonly perSecond: number;
  readonly cpuUs: number;
}

const quantile = (numbers: readonly number[], share: number): number =>
  numbers.toSorted((a, b) => a - b)[Math.floor(numbers.length * share)] ?? 0;

const scripts = mkdtempSync(`${tmpdir()}/bench-entrance-`);
const labs: IngressLab[] = [];
const labOf = (name: Name): IngressLab => defined(labs[name === "against" ? 1 : 0], "a lab");

const pidsOf = (name: Name): readonly number[] =>
  labOf(name)
    .fleet.containers(name === "against" ? "entrance" : name)
    .flatMap(({ pids }) => pids);

/**
 * Returns the CPU time of all threads in a deployment's containers. For the ingress, this includes the
 * ingress controller.
 */
function cpuNs(name: Name): number {
  const threads = pidsOf(name).flatMap((pid) =>
    readdirSync(`/proc/${pid}/task`).map((thread) => `/proc/${pid}/task/${thread}/schedstat`),
  );
  return threads.reduce((sum, file) => sum + Number.parseInt(readFileSync(file, "utf8"), 10), 0);
}

async function load(name: Name, { method, bodyBytes }: Workload): Promise<Round> {
  const script = `${scripts}/request.lua`;
  writeFileSync(script, `wrk.method = "${method}"\nwrk.body = string.rep("x", ${bodyBytes})\n`);
  const target =
    bodyBytes === 0
      ? [`https://${host}:${ports[name]}/`]
      : ["--timeout", "30s", "-s", script, `https://${uploadHost}:${ports[name]}/`];
  const before = cpuNs(name);
  const output = await mustRun(labOf(name).asClient("wrk", "-t1", "-c32", `-d${values.seconds}s`, ...target));
  if (/Non-2xx|Socket errors/.test(output)) throw new Error(`requests to ${name} failed:\n${output}`);
  return {
    perSecond: Number(/Requests\/sec:\s+([\d.]+)/.exec(output)?.[1]),
    cpuUs: (cpuNs(name) - before) / 1_000 / Number(/(\d+) requests in/.exec(output)?.[1]),
  };
}

async function compare(workload: Workload): Promise<void> {
  const rounds: Record<Name, Round[]> = { entrance: [], against: [], hand: [], buffers: [], bare: [] };
  const measure = async (name: Name): Promise<number> => rounds[name].push(await load(name, workload));
  for (let round = 0; round < Number(values.rounds); round += 1) {
    const ordered = round % 2 === 0 ? names : names.toReversed();
    if (values.against === undefined) for (const name of ordered) await measure(name);
    else await Promise.all(ordered.map(measure));
  }
  console.log(`${workload.method} with a body of ${workload.bodyBytes} bytes`);
  for (const name of names) {
    const median = (figure: keyof Round): number =>
      quantile(
        rounds[name].map((round) => round[figure]),
        0.5,
      );
    console.log(
      `  ${name}: ${median("perSecond").toFixed(0)} requests/s, ${median("cpuUs").toFixed(1)} us of CPU each`,
    );
    if (name === "entrance") continue;
    const shares = rounds[name].map(({ perSecond }, at) => (rounds.entrance[at]?.perSecond ?? 0) / perSecond);
    const [low, share, high] = [0.25, 0.5, 0.75].map((at) => quantile(shares, at).toFixed(3));
    console.log(`    the ingress has ${share} of that throughput; interquartile range: ${low} to ${high}`);
    const minRatio = name === "against" ? againstMinRatio : workload.minRatio;
    if (name !== names[0] || minRatio === undefined) continue;
    const isMet = Number(share) >= minRatio;
    console.log(`    the minimum of ${minRatio} is ${isMet ? "met" : "missed"}`);
    if (!isMet) process.exitCode = 1;
  }
}

async function startLab(subject: string, programs: Readonly<Record<string, string>>): Promise<void> {
  const lab = await IngressLab.up(subject, 1, { productionTimers: true, programs });
  labs.push(lab);
  const [tag, pem] = await Promise.all([
    defaultProxyTag(),
    selfSigned(`DNS:${host}`),
    lab.pushProxy(),
    lab.point(host),
    lab.point(uploadHost),
  ]);
  await lab.fleet.text("n1", "add", "ingress", "mail=ann@example.org", ...lab.authorityParameters);
  await lab.apply({ name: "web", hosts: [host], ports: [8080], ...proxyByHand(tag, backend, pem) });
  await lab.apply({ name: "sink", hosts: [uploadHost], ports: [8080], ...proxyByHand(tag, sink, pem) });
  await Promise.all(
    manualNames.map((name) =>
      lab.apply({
        name,
        ports: [`${ports[name]}:8443`],
        ...proxyByHand(tag, manualConfigs[name], pem),
        ...(name === "buffers" ? { env: allocatorEnvironment } : {}),
      }),
    ),
  );
  await Promise.all([lab.untilServed(host), lab.untilServed(uploadHost)]);
}

try {
  await startLab("bentr", {});
  if (values.against !== undefined) {
    await startLab("against", { n1: values.against });
    for (const pid of names.flatMap(pidsOf))
      await mustRun(["taskset", "--all-tasks", "--cpu-list", "--pid", "0", `${pid}`]);
  }
  for (const workload of workloads) await compare(workload);
} finally {
  rmSync(scripts, { recursive: true });
  for (const lab of labs) await lab.down();
}
