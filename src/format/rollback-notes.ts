import { formatEmbeddedConfig, kindOf } from "../model/storage/config.ts";
import type { DeploymentView } from "../model/views.ts";

/**
 * Returns a note for each secret or config for which the rollback restored an older value instead of the
 * newest one.
 */
export function returnedValueNotes(view: DeploymentView | undefined): readonly string[] {
  return (view?.spec.template.configs ?? []).flatMap(({ declined, ...config }) =>
    declined === undefined
      ? []
      : `rolls back to ${formatEmbeddedConfig(config)}, although version ${declined.version} is the newest; ` +
        `to use the newest value, set it again with muster ${kindOf(config)} set ${view?.namespace}/${config.name} --again`,
  );
}
