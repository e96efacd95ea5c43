import { usePage } from "../cluster";
import { current } from "../live";
import { Panel, ShardLink, Table } from "../parts";
import type { TypeRules } from "../views";
import { figure, sentence } from "../words";

const HEADS = ["Type", "Key separator", "Leading type", "Shards apart"];
const MOST_LINKS = 12;

function Apart({ rules: t }: { rules: TypeRules }) {
  if (t.colocateInactive) return <p class="remark warn">Not in force. {sentence(t.colocateInactive)}</p>;
  if (!t.apart) return <>{t.colocate_with ? "none" : ""}</>;
  const shown = (t.apartShards ?? []).slice(0, MOST_LINKS);
  return (
    <>
      <b>{figure(t.apart)}</b>:
      {shown.map((shard) => (
        <span key={shard}>
          {" "}
          <ShardLink type={t.type} shard={shard} />
        </span>
      ))}
      {t.apart > shown.length && " …"}
    </>
  );
}

export function ColocationPanel() {
  const all = current(usePage().rules).data?.types ?? [];
  const types = all.filter((t) => t.key_separator || t.colocate_with);
  if (!types.length) return null;
  return (
    <Panel title="Shard keys and co-location">
      <Table label="Types with shard keys or a leading type" heads={HEADS}>
        {types.map((t) => (
          <tr key={t.type}>
            <td>{t.type}</td>
            <td>{t.key_separator ? <code>{JSON.stringify(t.key_separator)}</code> : "none"}</td>
            <td>{t.colocate_with ?? "none"}</td>
            <td>
              <Apart rules={t} />
            </td>
          </tr>
        ))}
      </Table>
    </Panel>
  );
}
