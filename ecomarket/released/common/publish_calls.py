from ecomarket.released import stand_in

stand_in(__name__)
