/** Prometheus, curl and client-go's leader election in pods, against the add-on pod-api in a lab of three. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { defined } from "../../src/model/assert.ts";
import { canRun } from "../integration/machine-needs.ts";
import { isLong } from "../rounds.ts";
import { deadlineMs, notYet, waitFor } from "../wait-for.ts";
import { missingTools } from "./binary.ts";
import { pushExampleImages } from "./example-images.ts";
import { Fleet } from "./fleet.ts";
import { labOf } from "./replicated-lab.ts";

const programs = ["prometheus-upstream", "curl", "kube-controller-manager"];
const needs = [...missingTools(), ...programs];
const files = "/var/run/secrets/kubernetes.io/serviceaccount";
const timeout = ["--timeout", `${deadlineMs}ms`];

describe.skipIf(!isLong || !canRun("the API for pods", needs))("the API for pods", () => {
  let fleet: Fleet;
  const live = () =>
    defined(
      fleet.machines.find((one) => labOf(fleet).isOn(one)),
      "a machine with power",
    );

  const untilPrinted = (script: string, expected: (text: string) => boolean) =>
    waitFor(`the output of ${script} is as expected`, async () => {
      const { out, errors } = await fleet.on(live(), "exec", "shop/prometheus", "--", "sh", "-c", script);
      return expected(out) ? out : notYet(out + errors);
    });
  const get = (url: string) =>
    `curl -sS -m 10 --cacert ${files}/ca.crt -H "Authorization: Bearer $(cat ${files}/token)" ${url}`;

  /** Scales web, and waits until both discovery roles have scraped all of its pods. */
  async function untilDiscovered(replicas: number): Promise<void> {
    await waitFor(
      "web is scaled",
      async () => (await fleet.on(live(), "scale", "shop/web", `${replicas}`)).code === 0,
    );
    await untilPrinted("curl -sS localhost:9090/api/v1/targets?state=active", (text) =>
      [/"health":/g, /"health":"up"/g].every((pattern) => text.match(pattern)?.length === 2 * replicas),
    );
  }

  /** Waits for a renewal by a holder other than `former`, and returns that holder. */
  async function untilRenewed(former?: string): Promise<string> {
    const beganMs = Date.now();
    const field = (text: string, name: string) => new RegExp(`"${name}":"([^"]+)`).exec(text)?.[1] ?? "";
    const lease = await untilPrinted(
      get("https://kubernetes.default.svc/apis/coordination.k8s.io/v1/namespaces/shop/leases/leader"),
      (text) => Date.parse(field(text, "renewTime")) > beganMs && field(text, "holderIdentity") !== former,
    );
    return field(lease, "holderIdentity");
  }

  beforeAll(async () => {
    fleet = await Fleet.up("podapi", 3);
    await fleet.untilAllAlive();
    await pushExampleImages(fleet, {
      "library/clients:1": {
        files: Object.fromEntries(programs.map((name) => [`bin/${name}`, Bun.which(name) ?? name])),
        mounted: [Bun.which("curl") ?? "curl"],
        settings: ["user=nobody"],
      },
    });
    await fleet.text("n1", "apply", "-n", "shop", "-f", join(import.meta.dir, "testdata/pod-api.yaml"));
    await fleet.text("n1", "add", "pod-api", "-n", "shop", ...timeout);
  });
  afterAll(() => fleet?.down());

  test("Prometheus discovers pods and Endpoints", async () => {
    await untilDiscovered(1);
    await untilDiscovered(2);
  });

  test.each(["kubernetes.default", "kubernetes.default.svc.cluster.local"])(
    "curl reaches %s",
    async (host) => {
      await untilPrinted(get(`https://${host}/api/v1/namespaces/$(cat ${files}/namespace)/pods`), (text) =>
        text.includes("PodList"),
      );
    },
  );

  test("a partitioned leader steps down before another acquires the Lease", async () => {
    const [leader = ""] = (await untilRenewed()).split("_");
    const { replicas } = await fleet.inspect("n1", "shop/candidate");
    const alone = defined(
      replicas.find(({ replica }) => leader === `candidate-${replica}`),
      leader,
    ).nodeName;
    const other = defined(
      fleet.machines.find((one) => one !== alone),
      "another machine",
    );
    const cutAt = new Date().toISOString();
    const untilLogged = (machine: string, event: string) =>
      waitFor(`a candidate logs "${event}"`, async () => {
        const { out } = await fleet.on(machine, "logs", "shop/candidate", "--timestamps");
        const lines = out.split("\n").filter((line) => line.includes(event));
        return (
          lines
            .flatMap((line) => /\d{4}-\S+Z/.exec(line) ?? [])
            .sort()
            .find((time) => time > cutAt) ?? notYet(out.slice(-2000))
        );
      });
    await fleet.lab("cut", alone);
    const lostAt = await untilLogged(alone, "leaderelection lost");
    const acquiredAt = await untilLogged(other, "successfully acquired lease");
    await fleet.lab("heal");
    await fleet.untilAllAlive();
    expect(Date.parse(lostAt)).toBeLessThan(Date.parse(acquiredAt));
  });

  test("the API outlasts a drain, a machine's death and a power loss of all machines", async () => {
    const serving = async () =>
      defined((await fleet.inspect("n1", "shop/pod-api")).replicas[0], "a replica").nodeName;
    const drained = await serving();
    await fleet.text("n1", "node", "drain", drained, ...timeout);
    await untilDiscovered(1);
    await fleet.text("n1", "node", "uncordon", drained);
    await labOf(fleet).kill(await serving());
    await untilDiscovered(2);
    const holder = await untilRenewed();
    await labOf(fleet).kill(...fleet.machines.filter((one) => labOf(fleet).isOn(one)));
    await Promise.all(fleet.machines.map((machine) => fleet.lab("start", machine)));
    await untilDiscovered(3);
    await untilRenewed(holder);
  });

  test("removing the add-on removes the token", async () => {
    await fleet.text("n1", "remove", "shop/pod-api", ...timeout);
    await untilPrinted(`ls ${files}`, (text) => text === "namespace\n");
  });
});
