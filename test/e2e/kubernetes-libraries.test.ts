/** stern and the official Python and JavaScript clients, and the life of Jobs, in a lab of one machine. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { parse } from "yaml";
import { isWorkload, resourceOf, resources } from "../../src/kubernetes/resources.ts";
import { canRun } from "../integration/machine-needs.ts";
import { KubernetesApi, missingKubernetesClients } from "../kubernetes-clients.ts";
import { missingFields } from "../kubernetes/required-fields.ts";
import { isLong } from "../rounds.ts";
import { deadlineMs, notYet, waitFor } from "../wait-for.ts";
import { missingTools } from "./binary.ts";
import { Fleet } from "./fleet.ts";
import { labOf } from "./replicated-lab.ts";

const data = join(import.meta.dir, "testdata/kubernetes-libraries");
const libraries = join(import.meta.dir, "../../.tools/kubernetes-libraries");
const needs = [
  ...missingTools(),
  ...missingKubernetesClients(),
  "stern",
  "kube-apiserver",
  `${libraries}/bin/node`,
];
const samples: Record<string, object> = parse(await Bun.file(join(data, "samples.yaml")).text());
// The clients and kube-apiserver have no types for the Gateway API.
const builtIn = resources.filter(({ apiVersion }) => !apiVersion.startsWith("gateway."));
const timeout = `--timeout=${deadlineMs}ms`;

describe.skipIf(!isLong || !canRun("Kubernetes client libraries", needs))(
  "Kubernetes clients in a lab",
  () => {
    let fleet: Fleet;
    let api: KubernetesApi;

    function object(kind: string, name: string, script = "sleep 9999", more: object = {}): object {
      const header = { apiVersion: resourceOf(kind)?.apiVersion, kind, metadata: { name } };
      if (!isWorkload({ kind })) return { ...header, ...samples[kind] };
      const command = ["busybox", "sh", "-c", `busybox --install -s /bin; ${script}`];
      const pod = {
        containers: [
          { name: "main", image: fleet.image, command, volumeMounts: [{ name: "tmp", mountPath: "/tmp" }] },
        ],
        volumes: [{ name: "tmp", emptyDir: {} }],
        terminationGracePeriodSeconds: 0,
        restartPolicy: kind.endsWith("Job") ? "OnFailure" : "Always",
      };
      const labels = { app: name };
      const template = { metadata: { labels }, spec: pod };
      const specs: Record<string, object> = {
        Pod: pod,
        Job: { template },
        CronJob: { schedule: "@yearly", jobTemplate: { spec: { template } } },
        ReplicationController: { template },
      };
      return {
        ...header,
        spec: { ...(specs[kind] ?? { selector: { matchLabels: labels }, template }), ...more },
      };
    }

    /** Returns each kind with its class and noun in the generated clients, and a sample if the kind is stored. */
    function kindsFor(prefix: string) {
      return builtIn.map(({ apiVersion, kind, namespaced, storage }) => {
        const path = apiVersion === "v1" ? "core/v1" : apiVersion.replace(".k8s.io", "");
        return {
          api: `${path.replaceAll(/(?:^|[./])(.)/g, (_all, first: string) => first.toUpperCase())}Api`,
          noun: `${namespaced ? "Namespaced" : ""}${kind}`,
          sample: storage === "computed" ? undefined : object(kind, `${prefix}-${kind.toLowerCase()}`),
        };
      });
    }

    const textOf = (objects: readonly object[]): string =>
      objects.map((one) => JSON.stringify(one)).join("\n");
    const apply = (...objects: readonly object[]) => api.kubectl("apply -f -", textOf(objects));
    const untilOutput = (command: string, pattern: RegExp) =>
      waitFor(`${command} prints ${pattern}`, async () => {
        const { out, errors } = await api.run(command);
        return pattern.test(out + errors) || notYet(out + errors);
      });

    beforeAll(async () => {
      fleet = await Fleet.up("klib", 1);
      api = new KubernetesApi(labOf(fleet).socketOf("n1"));
      const script =
        "cd /tmp; echo page >index.html; httpd -p 8080; httpd -p 127.0.0.1:8081; echo started; sleep 9999";
      await apply(object("Deployment", "web", script), object("Service", "web"));
      await untilOutput("kubectl logs web-0", /^started/);
    });
    afterAll(async () => {
      await api?.close();
      await fleet?.down();
    });

    test.each([
      ["debian-python", ["/usr/bin/python3", join(data, "calls.py")]],
      ["python", [`${libraries}/bin/python`, join(data, "calls.py")]],
      [
        "javascript",
        ["env", `NODE_PATH=${libraries}/node_modules`, `${libraries}/bin/node`, join(data, "calls.cjs")],
      ],
    ])("the ordinary calls of the %s client succeed", async (name, command) => {
      const { code, errors } = await api.run(command, JSON.stringify(kindsFor(name)));
      expect(code, errors.slice(-2_000)).toBe(0);
    });

    test("objects of every kind have the fields that the schema requires", async () => {
      const objects = kindsFor("schema").flatMap(({ sample }) => sample ?? []);
      await apply(...objects);
      const names = builtIn.map(({ plural, apiVersion }) =>
        apiVersion === "v1" ? plural : `${plural}.${apiVersion.split("/")[0]}`,
      );
      const { items } = JSON.parse(await api.kubectl(`get ${names.join()},controllerrevisions -o json`));
      await api.kubectl("delete --wait=false -f -", textOf(objects));
      expect(await missingFields(items)).toEqual([]);
    });

    test("stern follows a Job across a restart in place, with one stream at a time", async () => {
      const stern = api.start("stern import --output raw");
      await apply(
        object(
          "Job",
          "import",
          "echo >>/tmp/n; n=$(wc -l </tmp/n); echo run $n; [ $n = 2 ] && sleep 10 && echo done",
        ),
      );
      await api.kubectl(`wait job/import --for=condition=Complete ${timeout}`);
      await stern.printed(/done/);
      expect((await stern.stop()).out).toMatch(/^(run 1\n)+(run [12]\n)+done\n$/);
    });

    test("a CronJob's Jobs overlap, outlast its changes, and can be deleted", async () => {
      await apply(object("CronJob", "report"));
      await fleet.text("n1", "runs", "begin", "report");
      await fleet.text("n1", "runs", "begin", "report");
      await untilOutput("kubectl get pods -l app=report", /report-1-0 .*Running.*\nreport-2-0 .*Running/);
      await api.kubectl("exec report-2-0 -- touch /tmp/mark");
      await apply(object("CronJob", "report", "true", { suspend: true, schedule: "@monthly" }));
      await api.kubectl(`delete job report-1 ${timeout}`);
      expect(await api.kubectl("exec report-2-0 -- ls /tmp")).toBe("mark\n");
      await api.kubectl(`delete pod report-2-0 ${timeout}`);
      await untilOutput("kubectl exec report-2-0 -- ls /tmp", /^$/);
      await api.kubectl("create job manual --from=cronjob/report");
      await api.kubectl(`wait job/manual --for=condition=Complete ${timeout}`);
      await api.kubectl("delete cronjob report");
      expect(await api.kubectl("get jobs -o name")).not.toMatch(/manual|report/);
    });

    test("deleting the pod of a Job without retries fails the Job", async () => {
      await apply(object("Job", "once", "sleep 9999", { backoffLimit: 0 }));
      await untilOutput("kubectl get pod once-0", /Running/);
      await api.kubectl(`delete pod once-0 ${timeout}`);
      await api.kubectl(`wait job/once --for=condition=Failed ${timeout}`);
    });

    test.each(["--wait", "--atomic"])(
      "muster apply %s succeeds if a Job expires during the wait",
      async (flag) => {
        const name = flag.slice(2);
        const jobs = [
          object("Job", name, "true", { ttlSecondsAfterFinished: 0 }),
          object("Job", `slow-${name}`, "sleep 12"),
        ];
        const { code, errors } = await fleet.withInput(
          "n1",
          textOf(jobs),
          "apply",
          "-f",
          "-",
          "--application",
          name,
          flag,
        );
        expect(code, errors).toBe(0);
        await untilOutput(`kubectl get job ${name}`, /NotFound/);
      },
    );
  },
);
