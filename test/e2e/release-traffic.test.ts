/**
 * Releases under traffic through the ingress, with default settings. The site is HAProxy. Its probe always passes,
 * and its image decides the status of all other responses.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { notYet, waitFor } from "../wait-for.ts";
import type { Ran } from "./binary.ts";
import { pushExampleImages } from "./example-images.ts";
import { IngressLab, addressOf, missingForIngress } from "./ingress-lab.ts";

const missing = missingForIngress();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const config = `frontend site
  mode http
  timeout client 60s
  bind :8080
  http-request set-var(proc.broken) bool(true) if { path /break }
  http-request return status 200 if { path /health }
  http-request return status 500 if { var(proc.broken) -m bool }
  http-request return status "$STATUS" content-type text/plain string page
`;
const imageWith = (status: number) => ({
  programs: { haproxy: "haproxy" },
  settings: [
    `env=STATUS=${status}`,
    "stopsignal=SIGUSR1",
    "cmd=haproxy",
    "cmd=-W",
    "cmd=-f",
    "cmd=/site.cfg",
  ],
});
const sites = { web: { replicas: 2 }, wiki: { mounts: ["data:/data"] }, blog: {} };
type Site = keyof typeof sites;
const hostOf = (site: Site): string => `${site}.example.org`;
/** A busy host can hold back the reports for longer than an update waits by default. The model test covers that wait. */
const patient = { update: { watch: "2m" } };
const figures = String.raw`[1-9]\d* of \d+ requests failed, against 0 of [1-9]\d* in the previous version`;

describe.skipIf(missing.length > 0)("releases under traffic", () => {
  let lab: IngressLab;
  const muster = (...words: readonly string[]): Promise<string> => lab.fleet.text("n1", ...words);

  function release(name: Site, tag: string, fields: object = {}): Promise<Ran> {
    const manifest = {
      ...{ name, image: `site:${tag}`, ports: [8080], files: [{ path: "/site.cfg", content: config }] },
      ...{ hosts: [{ host: hostOf(name), redirect: false }], ...sites[name], ...fields },
      probes: { readiness: { http: "8080/health", period: "1s" } },
    };
    return lab.fleet.withInput("n1", JSON.stringify(manifest), "apply", "--wait", "-f", "-");
  }

  const visit = (site: Site, path = "/"): Promise<Ran> =>
    lab.curlAt("n2", `http://${hostOf(site)}${path}`, "--fail");

  /** Resolves with the client once the leader has counted its requests. */
  async function startTraffic(site: Site): Promise<Bun.Subprocess<"pipe", "pipe">> {
    await waitFor(`the ingress routes to ${site}`, async () => (await visit(site)).code === 0);
    const words = [process.execPath, join(import.meta.dir, "steady-requests.ts"), "--host", hostOf(site)];
    const client = Bun.spawn([...lab.asClient(...words, `http://${addressOf("n2")}/`)], {
      stdin: "pipe",
      env: { PATH: process.env["PATH"] },
    });
    await waitFor(`the leader of ${site} sees traffic`, async () => {
      const { traffic } = await lab.fleet.inspect("n1", site);
      return (traffic?.requestsPerSecond ?? 0) > 2;
    });
    return client;
  }

  beforeAll(async () => {
    lab = await IngressLab.up("reltraffic", 2);
    await Promise.all([
      lab.pushProxy(),
      pushExampleImages(lab.fleet, {
        "library/site:good": imageWith(200),
        "library/site:bad": imageWith(500),
      }),
      ...Object.keys(sites).map((site) => lab.point(`${site}.example.org`)),
    ]);
    await muster("add", "ingress", "mail=ann@example.org", ...lab.authorityParameters, "--timeout", "2m");
    for (const first of await Promise.all([
      release("web", "good"),
      release("wiki", "good"),
      release("blog", "good"),
    ]))
      expect(first).toMatchObject({ code: 0 });
  });
  afterAll(async () => lab?.down());

  test("a good release passes, and a stateless one that answers 500 is rolled back", async () => {
    await using _client = await startTraffic("web");
    expect(await release("web", "good", { env: { RELEASE: "2" } })).toMatchObject({ code: 0 });
    const { templateHash } = await lab.fleet.inspect("n1", "web");

    const { code, errors } = await release("web", "bad", patient);
    expect(errors).toMatch(new RegExp(`failed and was rolled back: ${figures}`));
    expect(errors).toContain("muster logs default/web --since 1h");
    expect(code).toBe(1);
    await waitFor("only the good version runs", async () => {
      const { replicas } = await lab.fleet.inspect("n1", "web");
      return replicas.length === 2 && replicas.every((one) => one.ready && one.templateHash === templateHash);
    });
    expect(await muster("rollout", "history", "web")).toMatch(new RegExp(`site:bad +failed: ${figures}`));
  });

  test("a release that answers 500 on writable data is reported, and stays until a user undoes it", async () => {
    await using _client = await startTraffic("wiki");
    const { code, errors } = await release("wiki", "bad", patient);
    expect(errors).toMatch(new RegExp(`may have changed the data: ${figures}`));
    expect(errors).toContain("muster rollout undo");
    expect(code).toBe(1);
    expect(await muster("rollout", "status", "wiki")).toMatch(new RegExp(`site:bad.*${figures}`, "s"));
    expect((await visit("wiki")).errors).toContain("500");

    await muster("rollout", "undo", "wiki");
    await waitFor("the earlier version answers", async () => (await visit("wiki")).code === 0);
  });

  test("a service that starts to fail after its release becomes a problem in ps", async () => {
    await using _client = await startTraffic("blog");
    await visit("blog", "/break");
    await waitFor("ps reports the failing requests", async () => {
      const listing = await muster("ps");
      return /blog.*% of requests fail/.test(listing) || notYet(listing);
    });
  });
});
