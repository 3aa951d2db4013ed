/** The selectors for the replica and container of a log or shell. */
import type { DeploymentRow, ReplicaRow } from "../../state/deployment-row.ts";
import { hrefOf, type Choice, type Tab } from "../route.ts";
import { omitUndefined } from "../../../../model/omit-undefined.ts";

export type PickerRow = Pick<DeploymentRow, "key" | "name" | "replicas" | "is">;

interface Props {
  readonly row: PickerRow;
  readonly tab: Tab;
  readonly choice: Choice;
  readonly replicas: readonly ReplicaRow[];
  /** The label of the option that selects no particular replica. Undefined if there is no such option. */
  readonly any: string | undefined;
}

export function ReplicaPicker({ row, tab, choice, replicas, any }: Props) {
  const go = (change: Choice): void => location.replace(hrefOf(row.name, tab, { ...choice, ...change }));
  const places = new Map(replicas.map(({ replica, nodeName }) => [replica, ` on ${nodeName}`]));
  if (choice.replica !== undefined && !places.has(choice.replica)) places.set(choice.replica, "");
  const containers = [...new Set(row.replicas.flatMap((one) => one.containers))];
  return (
    <>
      <select
        aria-label="Replica"
        value={`${choice.replica ?? ""}`}
        onChange={({ currentTarget: { value } }) => go({ replica: value === "" ? undefined : Number(value) })}
      >
        {any !== undefined && <option value="">{any}</option>}
        {[...places]
          .toSorted(([a], [b]) => a - b)
          .map(([replica, place]) => (
            <option key={replica} value={`${replica}`}>
              Replica {replica}
              {place}
            </option>
          ))}
      </select>
      {containers.length > 1 && (
        <select
          aria-label="Container"
          value={choice.container ?? ""}
          onChange={({ currentTarget: { value } }) => go({ container: value === "" ? undefined : value })}
        >
          <option value="">Main container</option>
          {containers.map((name) => (
            <option key={name}>{name}</option>
          ))}
        </select>
      )}
    </>
  );
}

/** Returns the selection in the format of the server's requests. */
export function requestOf({ key }: PickerRow, { replica, container }: Choice) {
  return {
    ...key,
    ...omitUndefined({ replica, container }),
  };
}
