/** Translates `depends_on` and `links` into startup dependencies, for the manifest field `after`. */
import type { DependencyCondition } from "../../../model/deployment/start-order.ts";
import { describe } from "../../validation/check.ts";
import { expectFlag, expectKeys, expectMap, expectText, expectTexts } from "../files/expect.ts";
import { readinessOf } from "./health.ts";
import type { Project } from "../files/project.ts";
import { Report } from "../files/report.ts";
import { memberOf, textOf, type MapTree, type Origin, type Tree } from "../files/tree.ts";

export interface Dependency {
  readonly service: string;
  /** The state that the dependency must reach. */
  readonly condition: DependencyCondition;
  readonly from: Tree;
}

/** Returns the service's dependencies within the project, without duplicates. */
export function dependenciesOf(
  name: string,
  service: MapTree,
  project: Project,
  report: Report,
): readonly Dependency[] {
  const needs = new Map<string, Dependency>();
  for (const need of [
    ...conditionsOf(memberOf(service, "depends_on"), project, report),
    ...linksOf(memberOf(service, "links"), report),
  ])
    // A `depends_on` entry takes precedence over a link.
    if (checkDependencyExists(need, name, project, report) && !needs.has(need.service))
      needs.set(need.service, need);
  return [...needs.values()];
}

function conditionsOf(tree: Tree | undefined, project: Project, report: Report): readonly Dependency[] {
  return [...expectKeys(tree, "services", report)].map(([service, { key, value }]): Dependency => {
    if (value.kind === "text")
      report.refuse(value.at, `expected a map, such as ${service}: { condition: service_started }`);
    const map =
      value.kind === "text" ? undefined : expectMap(value, ["condition", "required", "restart"], report);
    const written = expectText(memberOf(map, "condition"), "a condition", report);
    const other = project.services.get(service)?.value;
    let condition: DependencyCondition = "running";
    if (written?.value === "service_healthy") {
      condition = "ready";
      if (other?.kind === "map") checkHealth(service, other, written, report);
    } else if (written?.value === "service_completed_successfully") condition = "ended";
    else if (written !== undefined && written.value !== "service_started")
      report.refuse(
        written.at,
        "expected service_started, service_healthy or service_completed_successfully",
      );
    const required = memberOf(map, "required");
    if (required !== undefined && other !== undefined && textOf(required) === "false")
      report.remark(
        required.at,
        `required applies only while ${service} is disabled or absent: if ${service} fails, its dependent services keep waiting`,
        /^after/,
      );
    const restart = memberOf(map, "restart");
    if (restart !== undefined && expectFlag(restart, report) === true)
      report.note(
        restart.at,
        `restart is ignored: dependent services keep running when ${service} is restarted or updated, and its name resolves to the new replica`,
      );
    return { service, condition, from: map ?? { ...value, at: key } };
  });
}

/**
 * Checks that a `service_healthy` dependency has a health check. Errors in the health check itself are
 * discarded here, because they are reported when that service is translated.
 */
function checkHealth(name: string, service: MapTree, condition: Tree, report: Report): void {
  const discarded = new Report();
  const readiness = readinessOf(service, discarded);
  if (readiness?.value === "image")
    report.remark(
      condition.at,
      `${name} has no healthcheck in this file: the image's check is used, and without one the service is healthy as soon as it runs`,
      /^after/,
    );
  else if (readiness === undefined && discarded.faults.length === 0)
    report.refuse(condition.at, `the healthcheck of ${name} is disabled: add one, or use service_started`);
}

function linksOf(tree: Tree | undefined, report: Report): readonly Dependency[] {
  return expectTexts(tree, "services", report).map((text): Dependency => {
    const [service = ""] = text.value.split(":");
    return { service, condition: "running", from: text };
  });
}

function checkDependencyExists(
  { service, from }: Dependency,
  name: string,
  { services, known, tree }: Project,
  report: Report,
): boolean {
  const at: Origin = from.at;
  if (service === name) report.refuse(at, "a service cannot depend on itself");
  else if (services.has(service)) return true;
  else {
    const dependency = memberOf(memberOf(memberOf(memberOf(tree, "services"), name), "depends_on"), service);
    if (textOf(memberOf(dependency, "required")) === "false") return false;
    report.refuse(
      at,
      known.has(service)
        ? `${service} is disabled by its profiles: enable it with --profile`
        : `there is no service ${describe(service)}`,
    );
  }
  return false;
}
