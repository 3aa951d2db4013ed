/** Translates one Compose service into a deployment manifest. */
import { asRegistryImage } from "../../../model/images/own-image.ts";
import { describe } from "../../validation/check.ts";
import { notedKeys, refusedKeys } from "../../validation/not-supported.ts";
import { toManifestDuration } from "../amounts.ts";
import { imageOf } from "./image.ts";
import { labelsOf, restartOf, setDeploy, setRestart } from "./deploy/deploy.ts";
import { Draft } from "./draft.ts";
import { expectText, remarkIgnored } from "../files/expect.ts";
import { readinessOf } from "./health.ts";
import { isJob, setJob } from "./deploy/job.ts";
import { setDevices, setKernel } from "./kernel-settings.ts";
import { setLogs } from "./logging.ts";
import { mountsOf } from "../volumes/mount-lists.ts";
import { checkPlatform } from "./platform.ts";
import { setPlainKeys } from "./plain-keys.ts";
import { setNetwork } from "../networks/network-mode.ts";
import { setHostname } from "../networks/hostname.ts";
import { setPrivileges } from "./privileges.ts";
import { setProgram } from "./command.ts";
import type { Report } from "../files/report.ts";
import type { ServiceContext } from "./service-context.ts";
import { setSharing } from "../networks/pid-ipc-dns.ts";
import { storedFilesOf } from "../volumes/configs-and-secrets.ts";
import { memberOf, type MapTree, type Tree } from "../files/tree.ts";
import { anonymousVolumes } from "../volumes/anonymous-volumes.ts";
import { setVariables } from "../secrets/secret-values.ts";
import { variablesOf } from "./environment.ts";

/** Returns the manifest draft. `name` is the deployment's name. */
export function draftOf(name: string, service: MapTree, context: ServiceContext): Draft {
  const { project, report } = context;
  for (const [key, { key: at, value }] of service.entries) {
    if (isDefaultValue(value, key)) continue;
    const message = refusedKeys[key];
    if (message !== undefined) report.refuse(at, `${key} is not supported: ${message}`);
    const note = notedKeys[key];
    if (note !== undefined) report.note(at, note);
  }
  remarkIgnored(service, ["attach"], "muster logs shows the output of any service", report);
  remarkIgnored(service, ["develop"], "Muster does not watch source files", report);
  const draft = new Draft(service);
  draft.set("name", name, service);
  const image = imageOf(name, service, context);
  // A missing image is already reported, so a placeholder avoids a second error.
  draft.set("image", asRegistryImage(image?.value ?? "none"), image ?? service);
  setProgram(service, draft, report);
  setPlainKeys(service, draft, report);
  setStopTimeout(service, draft, report);
  // A registry has no newer version of an image that was just built.
  if (!context.builds?.has(name) && !context.unbuilt?.has(`${context.namespace}/${name}`))
    setPull(service, draft, report);
  // On Docker Hub, a generated name would refer to an unrelated image.
  else if (image !== memberOf(service, "image")) draft.set("pull", "never", service);
  setKernel(service, draft, report);
  setPrivileges(service, draft, report);
  checkPlatform(memberOf(service, "platform"), context);
  setDeploy(service, draft, report);
  const restart = restartOf(service, report);
  if (isJob(service)) setJob(service, restart, draft, report);
  else setRestart(restart, draft);
  draft.setMap("labels", labelsOf(service, report));
  const variables = variablesOf(service, context);
  setDevices(service, variables, draft, report);
  setNetwork(service, project, draft, report);
  setSharing(service, draft, report);
  const { mounts, files } = mountsOf(service, context);
  // A job gets no implicit data volume. A job that uses a database image typically runs only its client, and
  // a volume would tie the job to one machine.
  draft.setList("mounts", [...mounts, ...(isJob(service) ? [] : anonymousVolumes(image, mounts))]);
  draft.setList("files", [...storedFilesOf(service, context), ...files]);
  const readiness = readinessOf(service, report);
  if (readiness !== undefined) draft.setMap("probes", new Map([["readiness", readiness]]));
  setVariables(variables, draft, report);
  setHostname(name, service, draft, report);
  setLogs(memberOf(service, "logging"), draft, report);
  return draft;
}

const defaultValues: Readonly<Record<string, string>> = {
  cgroup: "private",
  isolation: "default",
  userns_mode: "host",
};

/** Returns true for empty and default values, such as `oom_kill_disable: false`. */
function isDefaultValue(value: Tree, key: string): boolean {
  if (value.kind === "text")
    return /^(|false|no|0)$/i.test(value.value)
      ? key !== "mem_swappiness"
      : defaultValues[key] === value.value;
  if (value.kind === "list") return value.items.length === 0;
  return value.kind === "nothing" || value.entries.size === 0;
}

function setStopTimeout(service: MapTree, draft: Draft, report: Report): void {
  const grace = expectText(memberOf(service, "stop_grace_period"), "a duration", report);
  const duration = grace === undefined ? undefined : toManifestDuration(grace.value);
  if (grace !== undefined && duration?.ok === true) draft.set("stopTimeout", duration.value, grace);
  else if (grace !== undefined && duration?.ok === false)
    report.refuse(grace.at, `${describe(grace.value)} ${duration.error}`);
}

function setPull(service: MapTree, draft: Draft, report: Report): void {
  const pull = expectText(memberOf(service, "pull_policy"), "a policy", report);
  if (pull === undefined || pull.value === "") return;
  // `pull_policy: build` needs no warning here, because `imageOf` already reports an ignored `build`.
  if (/^(missing|if_not_present|build)$/.test(pull.value)) draft.set("pull", "missing", pull);
  else if (/^(always|never)$/.test(pull.value)) draft.set("pull", pull.value, pull);
  else if (/^(daily|weekly|every_.+)$/.test(pull.value)) {
    draft.set("pull", "always", pull);
    report.remark(
      pull.at,
      "treated as always: the registry is checked for a newer image on every apply and restart",
      /^pull/,
    );
  } else
    report.refuse(pull.at, "expected missing, always, never, daily, weekly or an interval such as every_12h");
}
