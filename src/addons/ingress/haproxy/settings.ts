/** The parameters of the ingress that set the proxy's access log and error pages. */
import type { Parameter, Values } from "../../addon.ts";
import { accessLogOf, accessLogParameter, type AccessLog } from "./access-log.ts";
import { errorPageParameters, errorPagesOf, type ErrorPages } from "./error-pages.ts";

export interface ProxySettings {
  readonly accessLog: AccessLog;
  readonly pages: ErrorPages;
}

export const proxyParameters: readonly Parameter[] = [accessLogParameter, ...errorPageParameters];

export function proxySettingsOf(values: Values): ProxySettings {
  return { accessLog: accessLogOf(values), pages: errorPagesOf(values) };
}
