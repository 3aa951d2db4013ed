/**
 * The compiled `muster kubectl` with real pods. The tests build on each other, and use only commands that
 * Debian 12's kubectl 1.20 can run.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { canRun } from "../integration/machine-needs.ts";
import { deadlineMs, notYet, waitFor } from "../wait-for.ts";
import { binaryPath, missingTools, mustRun } from "./binary.ts";
import { pushExampleImages } from "./example-images.ts";
import { Fleet } from "./fleet.ts";

const file = join(import.meta.dir, "testdata/kubectl.yaml");
const account = "/var/run/secrets/kubernetes.io/serviceaccount";
const timeout = `--timeout=${deadlineMs}ms`;

describe.skipIf(!canRun("kubectl", [...missingTools(), "kubectl", "curl"]))("kubectl", () => {
  let fleet: Fleet;
  const kubectl = (...words: string[]) =>
    mustRun([binaryPath, "kubectl", ...words], { ...fleet.environment("n2"), HOME: fleet.directory });
  const untilPrinted = (script: string, text: string) =>
    waitFor(`${script} prints ${text}`, async () => {
      const { out, errors } = await fleet.on("n3", "exec", "greeter", "--", "sh", "-c", script);
      return out.includes(text) ? out : notYet(out + errors);
    });

  beforeAll(async () => {
    fleet = await Fleet.shared("kubectl");
    await pushExampleImages(fleet, { "library/curl:1": { programs: { curl: "curl" }, settings: [] } });
    await fleet.text("n1", "add", "pod-api", timeout);
  });
  afterAll(() => fleet?.down());

  test("apply starts a StatefulSet, whose pods have logs and DNS names", async () => {
    await kubectl("apply", "-f", file);
    await kubectl("rollout", "status", "statefulset/greeter", timeout);
    await untilPrinted("curl -sS -m 10 greeter-1.greeter:8080", "hello from greeter-1");
    expect(await kubectl("logs", "greeter-1")).toBe("hello from greeter-1\n");
  });

  test("a pod's token lists the pods of its namespace, and no Secrets", async () => {
    const get = `curl -sS -m 10 --cacert ${account}/ca.crt -H "Authorization: Bearer $(cat ${account}/token)" https://kubernetes.default.svc/api/v1/namespaces/kubectl`;
    expect(await untilPrinted(`${get}/pods`, "greeter-1")).toContain("PodList");
    await untilPrinted(`${get}/secrets`, '"code":403');
  });

  test("delete stops the containers", async () => {
    expect(fleet.containers("greeter")).toHaveLength(2);
    await kubectl("delete", "-f", file, timeout);
    await waitFor("the containers have stopped", () => fleet.containers("greeter").length === 0);
  });
});
