/** What a service is translated with. */
import type { MissingPath } from "../volumes/brought-files.ts";
import type { Project } from "../files/project.ts";
import type { Report } from "../files/report.ts";
import type { Surroundings } from "../files/surroundings.ts";

export interface ServiceContext {
  readonly project: Project;
  readonly surroundings: Surroundings;
  readonly report: Report;
  /** Of the machine, by path: added to. */
  readonly missing: Map<string, MissingPath>;
}
