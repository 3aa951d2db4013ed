/** Translates a container's probes and lifecycle hooks. */
import type { Container, HTTPGetAction, Probe, SleepAction } from "kubernetes-types/core/v1";
import type { Draft, DraftMap } from "../draft.ts";
import { atMost, choose, isEmpty, type Field } from "../field.ts";
import { declaredPort, runningContainers, type Workload } from "../workload.ts";
import type { Environment } from "./environment.ts";

const thresholdMax = 1_000;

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
    return probe.with({
      exec,
      http: requestOf(probe.get("httpGet"), portOf),
      tcp: portOf(probe.get("tcpSocket").get("port")),
      grpc: grpc.map(() => ({ port: grpc.get("port"), service: grpc.get("service") })),
      initialDelay: probe.get("initialDelaySeconds"),
      period: overlaps ? timeout : period,
      timeout,
      successThreshold: probe.get("successThreshold"),
      failureThreshold: atMost(probe.get("failureThreshold"), thresholdMax),
    });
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
  const hook = container.get("lifecycle").get("preStop");
  const [exec, http] = [
    hook
      .get("exec")
      .get("command")
      .or(sleepCommandOf(hook.get("sleep"))),
    hook.get("httpGet"),
  ];
  // Kubernetes also skips the hook if there is no grace period.
  const hasHook = (exec.isSet || http.isSet) && workload.pod.get("terminationGracePeriodSeconds").value !== 0;
  return {
    probes: Object.values(probes).some(Boolean) ? firstProbe.with(probes) : undefined,
    preStop: hasHook ? hook.with({ exec, http: requestOf(http, portOf) }) : undefined,
    stopSignal: container.get("lifecycle").as<{ stopSignal?: string }>().get("stopSignal"),
  };
}

function sleepCommandOf(sleep: Field<SleepAction>): Field<string[]> {
  return sleep.get("seconds").map((seconds) => {
    if (seconds === 0) return undefined;
    sleep.note("runs the image's sleep command; an image without one gets the stop signal at once");
    return ["sleep", String(seconds)];
  });
}

function requestOf(request: Field<HTTPGetAction>, portOf: PortResolver): Draft {
  if (!request.isSet) return undefined;
  const headers = Map.groupBy(request.get("httpHeaders").items(), (header) => header.get("name").value ?? "");
  return request.with({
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
