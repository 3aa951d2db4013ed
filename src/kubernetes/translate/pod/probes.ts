/** Translates a container's probes and lifecycle hooks. */
import type { Container, HTTPGetAction, LifecycleHandler, Probe } from "kubernetes-types/core/v1";
import type { Draft, DraftMap } from "../draft.ts";
import { atMost, choose, isEmpty, type Field } from "../field.ts";
import { declaredPort, runningContainers, type Workload } from "../workload.ts";
import type { Environment } from "./environment.ts";

const thresholdMax = 1_000;
/** In seconds. A longer period would delay the first success too much. */
const stretchedPeriodMax = 60;

type PortResolver = (port: Field<string | number>) => Draft;

export function lifecycleOf(
  container: Field<Container>,
  workload: Workload,
  environment: Environment,
): DraftMap {
  const portOf: PortResolver = (port) =>
    port.map((value) => {
      if (/^\d+$/.test(String(value))) return value;
      return (
        declaredPort([container, ...runningContainers(workload)], value) ??
        port.error("no container has a TCP port of this name: add it to ports, or use a number")
      );
    });

  function probeOf(probe: Field<Probe>, isReadiness = false): Draft {
    if (isEmpty(probe.value)) return undefined;
    const [period, timeout, grpc] = [
      probe.get("periodSeconds"),
      probe.get("timeoutSeconds"),
      probe.get("grpc"),
    ];
    const exec = environment.arguments(probe.get("exec").get("command"));
    const overlaps = (timeout.value ?? 0) > (period.value ?? 0) && !(isReadiness && exec !== undefined);
    if (overlaps) period.note("is raised to timeoutSeconds, so that checks do not overlap");
    const failures = probe.get("failureThreshold");
    // Longer intervals make up for the checks above the limit.
    const stretch = Math.ceil((failures.value || 1) / thresholdMax);
    return probe.with({
      exec,
      http: requestOf(probe.get("httpGet"), portOf),
      tcp: portOf(probe.get("tcpSocket").get("port")),
      grpc: grpc.map(() => ({ port: grpc.get("port"), service: grpc.get("service") })),
      initialDelay: probe.get("initialDelaySeconds"),
      period: (overlaps ? timeout : period).map((seconds) =>
        Math.min(seconds * stretch, Math.max(seconds, stretchedPeriodMax)),
      ),
      timeout,
      successThreshold: probe.get("successThreshold"),
      failureThreshold: atMost(failures, thresholdMax),
      stopTimeout: probe.get("terminationGracePeriodSeconds"),
    });
  }

  function hookOf(hook: Field<LifecycleHandler>): Draft {
    const [exec, http] = [hook.get("exec").get("command"), hook.get("httpGet")];
    const sleep = hook
      .get("sleep")
      .get("seconds")
      .map((seconds) => seconds || undefined);
    if (!exec.or(http).or(sleep).isSet) return undefined;
    return hook.with({ exec, sleep, http: requestOf(http, portOf) });
  }

  const probes = {
    startup: probeOf(container.get("startupProbe")),
    readiness: probeOf(container.get("readinessProbe"), true),
    liveness: probeOf(container.get("livenessProbe")),
  };
  const firstProbe = container
    .get("startupProbe")
    .or(container.get("readinessProbe"))
    .or(container.get("livenessProbe"));
  // Kubernetes also skips the hook if there is no grace period.
  const hasHook = workload.pod.get("terminationGracePeriodSeconds").value !== 0;
  return {
    probes: Object.values(probes).some(Boolean) ? firstProbe.with(probes) : undefined,
    postStart: hookOf(container.get("lifecycle").get("postStart")),
    preStop: hasHook ? hookOf(container.get("lifecycle").get("preStop")) : undefined,
    stopSignal: container.get("lifecycle").as<{ stopSignal?: string }>().get("stopSignal"),
  };
}

function requestOf(request: Field<HTTPGetAction>, portOf: PortResolver): Draft {
  if (!request.isSet) return undefined;
  const headers = Map.groupBy(request.get("httpHeaders").items(), (header) => header.get("name").value ?? "");
  // Applications recognise probes by this prefix, for example to skip authentication.
  if (!headers.keys().some((name) => name.toLowerCase() === "user-agent"))
    headers.set("User-Agent", [request.with({ name: "User-Agent", value: "kube-probe/1.30" })]);
  return request.with({
    followRedirects: true,
    port: portOf(request.get("port")),
    path: request.get("path").map((path) =>
      path
        .toWellFormed()
        .replace(/^\/?/, "/")
        .replaceAll(/[^\x21-\x7e]+/g, encodeURI),
    ),
    scheme: choose(request.get("scheme"), { HTTP: "http", HTTPS: "https" }),
    headers: request
      .get("httpHeaders")
      .with(
        Object.fromEntries(
          [...headers].map(([name, all]) => [
            name,
            all.map((header) => header.get("value").value).join(", "),
          ]),
        ),
      ),
  });
}
