// The field holds the canvases of the map, and lets pointer and keyboard reach their cells.

import { type ComponentChildren, createContext } from "preact";
import { useContext, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { usePage } from "../cluster";
import { shardText } from "../load";
import { go, to } from "../route";
import { Painter } from "./painter";
import { describe, originsOf, type Pen, penKey, type Scene } from "./scene";
import type { Spot } from "./sky";

interface Cursor {
  key: string;
  shard: number;
}

const FieldContext = createContext<{ scene?: Scene; painter?: Painter; point?(at?: Cursor): void }>({});

/** useDescribe describes a shard, with its load if the map is coloured by that. */
function useDescribe() {
  const { load, levels } = usePage();
  return (scene: Scene, shard: number) =>
    describe(scene, shard) + (levels && scene.homes[shard] ? `, ${shardText(load, levels, shard)}` : "");
}

/** PenCanvas is a slider over its shards, so a screen reader needs no element for each of them. */
export function PenCanvas({ pen, label }: { pen: Pen; label: string }) {
  const { scene, painter, point } = useContext(FieldContext);
  const { type } = usePage();
  const textOf = useDescribe();
  const [wanted, setWanted] = useState(0);
  const key = penKey(pen.node, pen.standby);
  const last = pen.shards.length - 1;
  const index = Math.min(wanted, last);

  const under = (e: MouseEvent) => painter?.gridOf(pen)?.indexAt(e.offsetX, e.offsetY) ?? -1;
  const show = (at: number) => {
    const shard = pen.shards[at];
    point?.(shard === undefined ? undefined : { key, shard });
  };
  const open = (at: number) => {
    const shard = pen.shards[at];
    if (type && shard !== undefined) go(to.shard(type.name, shard));
  };
  const press = (e: KeyboardEvent) => {
    const row = painter?.gridOf(pen)?.columns ?? 1;
    const step = { ArrowLeft: -1, ArrowRight: 1, ArrowUp: -row, ArrowDown: row, Home: -last, End: last }[e.key];
    if (step !== undefined) {
      const next = Math.min(Math.max(index + step, 0), last);
      setWanted(next);
      show(next);
    } else if (e.key === "Enter" || e.key === " ") open(index);
    else return;
    e.preventDefault();
  };

  if (last < 0 || !scene) return null;
  return (
    <canvas
      data-pen={key}
      tabIndex={0}
      role="slider"
      aria-label={label}
      aria-describedby="map-help"
      aria-valuemin={0}
      aria-valuemax={last}
      aria-valuenow={index}
      aria-valuetext={textOf(scene, pen.shards[index] ?? 0)}
      onKeyDown={press}
      onClick={(e) => open(under(e))}
      onMouseMove={(e) => show(under(e))}
      onMouseLeave={() => show(-1)}
      onFocus={(e) => e.currentTarget.matches(":focus-visible") && show(index)}
      onBlur={() => show(-1)}
    />
  );
}

function Ring({ spot, children }: { spot?: Spot; children?: ComponentChildren }) {
  if (!spot) return null;
  const style = { left: `${spot.x}px`, top: `${spot.y}px`, width: `${spot.size}px`, height: `${spot.size}px` };
  return (
    <div class="ring" style={style} aria-hidden="true">
      {children && <span>{children}</span>}
    </div>
  );
}

/** Field paints its pens anew whenever the scene, the layout, its size or the colours change. */
export function Field({ scene, layout, children }: { scene: Scene; layout: string; children: ComponentChildren }) {
  const { event, events, type, hueOf, levels } = usePage();
  const textOf = useDescribe();
  const root = useRef<HTMLDivElement>(null);
  const sky = useRef<HTMLCanvasElement>(null);
  const [painter, setPainter] = useState<Painter | undefined>(undefined);
  const [cursor, point] = useState<Cursor | undefined>(undefined);
  const [looks, setLooks] = useState(0);
  const [, setPainted] = useState({});

  useLayoutEffect(() => {
    if (!root.current || !sky.current) return;
    const made = new Painter(root.current, sky.current);
    const again = () => setLooks((n) => n + 1);
    const sizes = new ResizeObserver(() => requestAnimationFrame(again));
    const scheme = matchMedia("(prefers-color-scheme: dark)");
    sizes.observe(root.current);
    scheme.addEventListener("change", again);
    setPainter(made);
    return () => {
      made.end();
      sizes.disconnect();
      scheme.removeEventListener("change", again);
    };
  }, []);

  const origins = useMemo(() => originsOf(events, type?.name ?? ""), [events, type?.name]);
  useLayoutEffect(() => {
    const lit = event?.shards && new Set(event.shards.map((step) => step.shard));
    painter?.show({ scene, hueOf, marks: { origins, lit, levels: levels?.shards } });
    setPainted({}); // the rings follow their cells
  }, [painter, scene, hueOf, origins, levels?.shards, event, layout, looks]);

  const context = useMemo(() => ({ scene, painter, point }), [scene, painter]);
  return (
    <div class="field" ref={root}>
      <FieldContext.Provider value={context}>{children}</FieldContext.Provider>
      <canvas class="sky" ref={sky} hidden />
      {cursor && (
        <Ring spot={painter?.spotOf(scene.pens.get(cursor.key), cursor.shard)}>
          {textOf(scene, cursor.shard)}
          {origins.has(cursor.shard) && `, moved from ${origins.get(cursor.shard)}`}
        </Ring>
      )}
    </div>
  );
}
