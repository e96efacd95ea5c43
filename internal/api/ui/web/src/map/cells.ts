// Draws the cells of one pen. Shape tells the states apart, so that nobody depends on colour.

import type { Grid } from "./grid";
import type { Pen, Scene } from "./scene";

export interface Palette {
  node(name: string): string;
  /** By level of load. Lightness alone tells them apart. */
  levels: string[];
  ink: string;
  onNode: string;
  waiting: string;
  font: string;
}

/** Marks are what the user's interest adds to a scene. */
export interface Marks {
  origins: Map<number, string>;
  /** If there are any, all other shards fade. */
  lit?: Set<number>;
  /** A digit for each shard. If present, served shards have the colour of their level of load. */
  levels?: string;
}

const SHAPED = 8; // smaller cells are plain squares
const NUMBERED = 20;
const STRONG = 4; // from this level on, a number needs the opposite colour

/** fit gives a canvas its size, and clears it. */
export function fit(canvas: HTMLCanvasElement, width: number, height: number, scale = devicePixelRatio) {
  canvas.width = Math.round(width * scale);
  canvas.height = Math.round(height * scale);
  canvas.style.height = `${height}px`;
  const ctx = canvas.getContext("2d");
  ctx?.scale(scale, scale);
  return ctx;
}

export function square(ctx: CanvasRenderingContext2D, x: number, y: number, size: number) {
  if (size < SHAPED) {
    ctx.fillRect(x, y, size, size);
    return;
  }
  ctx.beginPath();
  ctx.roundRect(x, y, size, size, size / 5);
  ctx.fill();
}

export class Cells {
  constructor(
    private readonly ctx: CanvasRenderingContext2D,
    private readonly grid: Grid,
    private readonly pen: Pen,
    private readonly scene: Scene,
    private readonly palette: Palette,
  ) {}

  draw(marks: Marks, flying: Set<number>) {
    const { ctx, grid, pen, scene, palette } = this;
    const home = !!pen.node && !pen.standby;
    const own = palette.node(pen.node);
    ctx.font = `600 ${Math.round(grid.size * 0.4)}px ${palette.font}`;
    ctx.textAlign = "center";
    ctx.textBaseline = "middle";

    const strip = new Strip(ctx, grid);
    for (const [index, shard] of pen.shards.entries()) {
      const faded = (home && grid.size >= SHAPED && flying.has(shard)) || (marks.lit && !marks.lit.has(shard));
      const solid = home && !scene.waiting.has(shard) && !scene.targets.has(shard);
      const level = solid && marks.levels ? Number(marks.levels[shard] ?? 0) : undefined;
      const plain = scene.waiting.has(shard) ? palette.waiting : own;
      const colour = level === undefined ? plain : (palette.levels[level] ?? plain);
      if (grid.size < SHAPED) {
        strip.add(index, colour, faded ? 0.15 : solid ? 1 : 0.45);
        continue;
      }
      ctx.save();
      ctx.translate(grid.x(index), grid.y(index));
      ctx.globalAlpha = faded ? 0.2 : 1;
      ctx.fillStyle = ctx.strokeStyle = colour;
      if (solid) this.solid(marks.levels ? undefined : marks.origins.get(shard));
      else this.hollow(shard, index >= pen.own);
      ctx.fillStyle = solid && (level ?? STRONG) >= STRONG ? palette.onNode : palette.ink;
      if (grid.size >= NUMBERED) ctx.fillText(String(shard), grid.size / 2, grid.size / 2 + 0.5, grid.size - 4);
      if (!pen.standby && scene.pinned.has(shard)) this.pin();
      ctx.restore();
    }
    strip.end(pen.shards.length);
  }

  /** pin draws a dot into the top right corner. */
  private pin() {
    const { size } = this.grid;
    this.ctx.beginPath();
    this.ctx.arc(size * 0.8, size * 0.2, Math.max(size * 0.11, 1.5), 0, 2 * Math.PI);
    this.ctx.fill();
  }

  private solid(origin?: string) {
    const {
      ctx,
      palette,
      grid: { size },
    } = this;
    square(ctx, 0, 0, size);
    if (!origin) return;
    ctx.clip();
    ctx.fillStyle = palette.node(origin);
    ctx.fillRect(0, size * 0.8, size, size);
    ctx.clearRect(0, size * 0.8 - 1, size, 1);
  }

  private hollow(shard: number, coming: boolean) {
    const {
      ctx,
      scene,
      pen,
      grid: { size },
    } = this;
    const leaving = !coming && !pen.standby && scene.targets.has(shard);
    const copied = scene.progress.get(shard) ?? 0;
    const alpha = ctx.globalAlpha;
    ctx.beginPath();
    ctx.roundRect(0.75, 0.75, size - 1.5, size - 1.5, scene.waiting.has(shard) ? size : size / 5);
    ctx.setLineDash(coming || leaving ? [3, 2] : []);
    ctx.lineWidth = 1.5;
    if (pen.node) ctx.stroke();
    ctx.globalAlpha = alpha * 0.16;
    ctx.fill();
    if (coming || leaving) {
      ctx.clip();
      ctx.globalAlpha = alpha * 0.5;
      ctx.fillRect(0, size * (coming ? 1 - copied : copied), size, size);
    }
    ctx.globalAlpha = alpha;
  }
}

/** Strip draws small cells. It fills neighbours that look alike in one go, and cuts the gaps out at the end. */
class Strip {
  private first = 0;
  private colour = "";
  private alpha = 0;

  constructor(
    private readonly ctx: CanvasRenderingContext2D,
    private readonly grid: Grid,
  ) {}

  add(index: number, colour: string, alpha: number) {
    if (colour === this.colour && alpha === this.alpha && this.grid.x(index) > 0) return;
    this.fill(index);
    if (colour !== this.colour) this.ctx.fillStyle = this.colour = colour;
    this.ctx.globalAlpha = this.alpha = alpha;
  }

  end(cells: number) {
    if (!this.colour) return;
    this.fill(cells);
    const { pitch, size, width } = this.grid;
    const height = this.grid.height(cells);
    // Cells without gaps get a line after each ten of them, so that the eye can count hundreds.
    const step = pitch > size ? pitch : 10 * pitch;
    const gap = pitch - size || 1;
    this.ctx.globalCompositeOperation = "destination-out";
    this.ctx.globalAlpha = pitch > size ? 1 : 0.4;
    for (let x = step - gap; x < width; x += step) this.ctx.fillRect(x, 0, gap, height);
    for (let y = step - gap; y < height; y += step) this.ctx.fillRect(0, y, width, gap);
  }

  private fill(end: number) {
    const { grid, first } = this;
    this.ctx.fillRect(grid.x(first), grid.y(first), (end - first) * grid.pitch, grid.pitch);
    this.first = end;
  }
}
