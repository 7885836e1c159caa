// Choosing a message: with a click, or with the keyboard. The dots are one stop of the Tab key; from
// there the arrows go to the next dot in their direction.

const DIRECTIONS = {
  ArrowLeft: {x: -1, y: 0}, ArrowRight: {x: 1, y: 0}, ArrowUp: {x: 0, y: -1},
  ArrowDown: {x: 0, y: 1},
};
const ASIDE = 2; // a dot that is aside counts as further away

export function listenToChoice(layer, onChoose) {
  layer.addEventListener("click", ({target}) => {
    const dot = target.closest(".dot");
    if (dot) {
      onChoose(dot.dataset.copy);
    }
  });
  layer.addEventListener("keydown", (event) => {
    const direction = DIRECTIONS[event.key];
    const next = direction && nextDot(layer, event.target, direction);
    if (next) {
      event.preventDefault();
      stopAt(layer, next);
      next.focus();
    }
  });
  layer.addEventListener("focusin", ({target}) => stopAt(layer, target));
}

// The Tab key stops at this dot.
function stopAt(layer, dot) {
  layer.querySelector(".dot[tabindex='0']")?.setAttribute("tabindex", "-1");
  dot.tabIndex = 0;
}

function nextDot(layer, from, direction) {
  const start = from.getBoundingClientRect();
  let next = null;
  let least = Infinity;
  for (const dot of layer.querySelectorAll(".dot")) {
    const box = dot.getBoundingClientRect();
    const dx = box.x - start.x;
    const dy = box.y - start.y;
    const ahead = dx * direction.x + dy * direction.y;
    const aside = Math.abs(dx * direction.y) + Math.abs(dy * direction.x);
    if (ahead > 1 && ahead + aside * ASIDE < least) {
      least = ahead + aside * ASIDE;
      next = dot;
    }
  }
  return next;
}
