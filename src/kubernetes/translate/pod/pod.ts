/** Translates a pod into the fields of a replica and its containers. */
import type { StatefulSetSpec } from "kubernetes-types/apps/v1";
import type { Container, Pod, PodSpec } from "kubernetes-types/core/v1";
import { parseTarget } from "../../../manifest/values/container.ts";
import { containersMax, stopTimeoutMsMax } from "../../../manifest/values/fields.ts";
import { runtimeKindOf } from "../../../model/runtimes/runtime-table.ts";
import type { Draft, DraftMap } from "../draft.ts";
import { atMost, choose, isEmpty, type Field } from "../field.ts";
import { tokenLabel, digestOf, kindLabel, metadataLabel } from "../names.ts";
import type { PublishedPort } from "../network/services.ts";
import { isSidecar, runningContainers, type Workload } from "../workload.ts";
import { Environment } from "./environment.ts";
import { portsOf } from "./ports.ts";
import { lifecycleOf } from "./probes.ts";
import type { References } from "./references.ts";
import { resourcesOf } from "./resources.ts";
import { securityOf } from "./security.ts";
import type { Volumes } from "./volumes.ts";

const hostnameLengthMax = 63;

export function podFields(
  workload: Workload,
  references: References,
  volumes: Volumes,
  published: readonly PublishedPort[],
): DraftMap {
  const { pod } = workload;
  const [main, init] = [pod.get("containers"), pod.get("initContainers")];
  for (const list of [main, init])
    if (list.items().length > containersMax) return list.error(`more than ${containersMax} containers`) ?? {};
  for (const policy of main.items().map((container) => container.get("restartPolicy")))
    if (policy.isSet && policy.value !== pod.get("restartPolicy").value)
      policy.error("must equal the pod's restartPolicy; a sidecar belongs in initContainers");

  function containerFields(container: Field<Container>): DraftMap {
    const environment = new Environment(container, workload, references);
    if (!container.get("image").isSet)
      container
        .get("image")
        .error("image is missing; if this file is a patch, apply the output of kustomize build");
    return {
      name: container.get("name"),
      image: container.get("image"),
      pull: choose(container.get("imagePullPolicy"), {
        Always: "always",
        IfNotPresent: "missing",
        Never: "never",
      }),
      workingDir: container.get("workingDir"),
      resources: resourcesOf(container, workload),
      exitMessageFile: exitMessageFileOf(container, workload),
      ...securityOf(container, workload),
      ...lifecycleOf(container, workload, environment),
      ...volumes.fieldsOf(container, environment),
      ...environment.fields(),
    };
  }

  const ports = portsOf(workload, published);
  const containers = runningContainers(workload).map((container, at) =>
    container.with({
      ...containerFields(container),
      ports: container.get("ports").with(ports[at]),
      stdin: container.get("stdin"),
      stdinOnce: container.get("stdinOnce"),
      tty: container.get("tty"),
      sidecar: container.get("restartPolicy").with(at >= main.items().length),
      startsBefore: at < main.items().length ? undefined : successorOf(container, workload),
    }),
  );
  const initContainers = initContainersOf(pod).map((container) => container.with(containerFields(container)));
  const host = (field: Field<boolean>): Draft => field.map((isShared) => (isShared ? "host" : undefined));
  const sysctls = pod.get("securityContext").get("sysctls");
  return {
    containers: main.with(containers),
    initContainers: init.with(initContainers),
    labels: labelsOf(workload),
    stopTimeout: atMost(pod.get("terminationGracePeriodSeconds"), stopTimeoutMsMax / 1000),
    timeLimit: workload.kind === "Pod" ? pod.get("activeDeadlineSeconds") : undefined,
    runtime: runtimeOf(pod.get("runtimeClassName")),
    sharedMemory: volumes.sharedMemory,
    network: host(pod.get("hostNetwork")),
    reach: reachOf(workload),
    pid: host(pod.get("hostPID")),
    shareProcesses: pod.get("shareProcessNamespace"),
    stopTogether: containers.length > 1,
    ipc: host(pod.get("hostIPC")),
    sysctls: sysctls.with(
      Object.fromEntries(
        sysctls
          .items()
          .map((one) => [
            one.get("name").value?.replaceAll("/", ".") ?? "",
            one.with(one.get("value").value ?? ""),
          ]),
      ),
    ),
    ...nameFields(workload),
  };
}

/** Reads the pod's annotation `muster/reach`, such as `machines,metadata`. */
function reachOf({ kind, root, spec }: Workload): Draft {
  const annotationOf = (object: Field<Pick<Pod, "metadata">>) =>
    object.get("metadata").get("annotations").get("muster/reach");
  const own = annotationOf(root.as<Pod>());
  if (kind !== "Pod" && own.isSet) return own.error("belongs in the annotations of the pod template");
  const annotation = kind === "Pod" ? own : annotationOf(spec.get("template"));
  return annotation.map((text) => text.match(/[^\s,]+/g) ?? []);
}

/** Returns the name of the init container or main container that follows a sidecar. */
function successorOf(sidecar: Field<Container>, { pod }: Workload): string | undefined {
  const all = pod.get("initContainers").items();
  const next = all.slice(Number(sidecar.path.at(-1))).find((container) => !isSidecar(container));
  return next?.value?.name ?? pod.value?.containers[0]?.name;
}

/** Returns the init containers that are not sidecars. */
function initContainersOf(pod: Field<PodSpec>): readonly Field<Container>[] {
  const all = pod.get("initContainers").items();
  return all.filter((container) => {
    if (choose(container.get("restartPolicy"), { Always: true }).isSet) return false;
    const hostPorts = container
      .get("ports")
      .items()
      .map((port) => port.get("hostPort"));
    for (const field of [container.get("stdin"), container.get("tty"), ...hostPorts])
      if (field.value) field.note("is ignored in an init container");
    return true;
  });
}

function exitMessageFileOf(container: Field<Container>, { pod }: Workload): Draft {
  const [path, standard] = [container.get("terminationMessagePath"), "/dev/termination-log"];
  if (!parseTarget(path.value ?? standard).ok || /^\/dev\/(null|std)/.test(path.value ?? ""))
    return path.note("is ignored: use the absolute path of an ordinary file");
  if (["runc", "crun"].includes(pod.get("runtimeClassName").value ?? "runc"))
    return path.or(path.with(standard));
  return (path.value ?? standard) === standard ? undefined : path.note("needs the runtime runc or crun");
}

function runtimeOf(runtimeClass: Field<string>): Draft {
  return runtimeClass.map((runtime) => {
    if (runtime === "gvisor") return "runsc";
    if (runtimeKindOf({ runtime }) !== "executable") return runtime;
    return runtimeClass.error(
      "is not one of Muster's runtimes: use runc, crun, gvisor, runsc, vm, wasm, containerd, docker, process or a containerd shim",
    );
  });
}

function labelsOf(workload: Workload): DraftMap {
  const { kind, labels, annotations } = workload;
  const port =
    annotations.get("prometheus.io/port") ??
    runningContainers(workload).flatMap(({ value }) => value?.ports ?? [])[0]?.containerPort;
  const path = annotations.get("prometheus.io/path")?.replace(/^\/?/, "/") ?? "";
  return {
    [kindLabel]: kind,
    [tokenLabel]: workload.hasToken || undefined,
    // Labeling a Pod must not restart it.
    [metadataLabel]: kind === "Pod" ? undefined : digestOf([...labels], [...annotations]),
    metrics:
      annotations.get("prometheus.io/scrape") === "true" && port !== undefined ? `${port}${path}` : undefined,
  };
}

/** Returns the fields for the replica's host name and name resolution. */
function nameFields({ kind, name, root, pod, spec }: Workload): DraftMap {
  const dns = pod.get("dnsConfig");
  const servers = dns.get("nameservers");
  const ownsServers = choose(pod.get("dnsPolicy"), {
    ClusterFirst: false,
    ClusterFirstWithHostNet: false,
    Default: false,
    None: true,
  });
  // Kubernetes lists these servers after the cluster's own, so they answer only while that one is down.
  const usesServers = ownsServers.value === true;
  if (!isEmpty(servers.value) && !usesServers)
    servers.note(
      "are not used, because the fleet's name server answers first: to use them, set dnsPolicy: None",
    );
  const usesHost = pod.get("hostNetwork").value === true;
  const isStateful = kind === "StatefulSet";
  if (isStateful && `${name}-${spec.get("replicas").value}`.length > hostnameLengthMax)
    root
      .as<Pod>()
      .get("metadata")
      .get("name")
      .error(`is too long: a pod's host name NAME-NUMBER may have ${hostnameLengthMax} characters`);
  return {
    hostname:
      usesHost || isStateful
        ? undefined
        : pod.get("hostname").or(pod.with(kind === "Pod" ? name : undefined)),
    subdomain: isStateful ? spec.as<StatefulSetSpec>().get("serviceName") : pod.get("subdomain"),
    extraHosts: pod.get("hostAliases").with(
      pod
        .get("hostAliases")
        .items()
        .flatMap((alias) =>
          alias
            .get("hostnames")
            .items()
            .map((host) => host.with(`${host.value}:${alias.get("ip").value ?? ""}`)),
        ),
    ),
    dns: dns.with({
      servers: servers.with(usesServers ? servers.items() : []),
      search: dns.get("searches").items(),
      options: dns
        .get("options")
        .items()
        .map((option) =>
          option.with([option.get("name").value, option.get("value").value].filter(Boolean).join(":")),
        ),
    }),
  };
}
