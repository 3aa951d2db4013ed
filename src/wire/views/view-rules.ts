/** The rules in which the schemas of a view differ between peers and the API. */
import type { Advice } from "../../model/problems/advice.ts";
import type { Dependencies } from "../../model/deployment/start-order.ts";
import type { DeploymentSpec, PortSpec } from "../../model/deployment/spec.ts";
import type { OpenEnum } from "../../model/open-enum.ts";
import type { Checked, TemplateRules } from "../schemas/template.ts";

export interface ViewRules {
  readonly object: TemplateRules["object"];
  word<const Values extends readonly string[]>(values: Values): Checked<OpenEnum<Values[number]>>;
  /** A non-negative count. */
  readonly count: Checked<number>;
  readonly spec: Checked<DeploymentSpec>;
  readonly dependencies: Checked<Dependencies>;
  readonly port: Checked<PortSpec>;
  readonly helps: Checked<readonly Advice[]>;
}
