// Marks on the timeline, where something happened that one may look for.

const DRAW_MS = 500; // at most that often
const THUMB = 0.5; // rem: half of the slider's handle, which never passes its ends
const MARKED = {failed: "--waiting", lost: "--dead", dead: "--dead"};

export class Marks {
  constructor(canvas, log) {
    this._canvas = canvas;
    this._log = log;
    this._timer = 0;
  }

  drawSoon() {
    this._timer ||= setTimeout(() => {
      this._timer = 0;
      this._draw();
    }, DRAW_MS);
  }

  _draw() {
    const {clientWidth: width, clientHeight: height} = this._canvas;
    const style = getComputedStyle(this._canvas);
    const thumb = THUMB * parseFloat(getComputedStyle(document.documentElement).fontSize);
    const pen = this._canvas.getContext("2d");
    const entries = this._log.entries;
    Object.assign(this._canvas, {width, height});
    entries.forEach((entry, index) => {
      const colour = colourOf(entry);
      if (colour) {
        pen.fillStyle = style.getPropertyValue(colour);
        const share = index / Math.max(1, entries.length - 1);
        pen.fillRect(thumb + share * (width - 2 * thumb) - 1, 0, 2, height);
      }
    });
  }
}

function colourOf({step, scene}) {
  if (scene) {
    return scene.broker === "up" ? "" : "--ink";
  }
  return step.again ? "--again" : MARKED[step.state] ?? "";
}
